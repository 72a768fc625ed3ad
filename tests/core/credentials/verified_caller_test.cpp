// Tests the digest of a verified caller, and the records that it makes a request's own.

#include "core/credentials/verified_caller.hpp"

#include <boost/json/object.hpp>

#include "base/text/encoding.hpp"
#include "core/credentials/binding.hpp"
#include "core/record/match.hpp"
#include "support/catch.hpp"

namespace credentials_verified_caller_test {

using namespace oncegate;
using namespace oncegate::core;
using Kind = ScopePart::Kind;

namespace {

constexpr RecordId own_id{1};
constexpr RecordId holder_id{2};

struct Request {
    std::string token = "Bearer a";
    http::Fields verified{{"X-User", "alice"}};
    http::Fields fields{};
    std::string target = "/pay";
    std::string key = "order-17";
    Policy policy = [] {
        Policy result;
        result.scope = {{Kind::caller, {}, true}};
        result.credentials.verified_by = {{Kind::auth, "X-User", false}};
        return result;
    }();

    http::RequestHead head() const {
        http::RequestHead result{"POST", target, http::HttpVersion::http11, fields};
        result.fields.add("Authorization", token);
        return result;
    }
    std::optional<CallerDigest> digest() const {
        const auto sent = head();
        const auto result = caller_digest(policy, {.route = "pay", .head = sent, .authorization = &verified}, key);
        return result ? *result : std::nullopt;
    }
    RecordPtr record(State state, CredentialSet set = CredentialSet::all) const {
        auto result = std::make_shared<Record>();
        result->id = holder_id;
        result->state = state;
        result->fingerprint = fingerprint(policy.fingerprint, head(), {});
        result->fingerprint.credentials = bind_credentials({policy, head(), key}, set);
        result->fingerprint.caller = digest();
        return result;
    }
    Match match(Match (*function)(const Presented&, const RecordPtr&), const RecordPtr& stored) const {
        const auto sent = head();
        return function({own_id, {policy, sent, key}, fingerprint(policy.fingerprint, sent, {}), true, 0, digest()},
                        stored);
    }
    /// Returns the name of the credential for which `stored` is refused, or an empty string if it is the request's own.
    std::string difference(const RecordPtr& stored) const {
        const auto result =
            match([](const Presented& a, const RecordPtr& b) { return match_record(a, b, {}); }, stored);
        return std::holds_alternative<OwnRecord>(result) ? "" : std::get<Mismatch>(result).credential;
    }
};

const Request refreshed{.token = "Bearer b"};
const Request stranger{.token = "Bearer b", .verified = {{"X-User", "bob"}}};

}  // namespace

TEST_CASE("the digest of a verified caller does not change between releases") {
    CHECK(base::to_hex(Request().digest().value()) == "780d16b385e46a35e92da9b40f5076ae");
}

TEST_CASE("the digest depends on the key and the values, but not on the token or the form of the list") {
    CHECK(refreshed.digest() == Request().digest());
    CHECK(stranger.digest() != Request().digest());
    CHECK(Request{.key = "order-18"}.digest() != Request().digest());
    Request first{.verified = {{"X-User", "alice"}, {"X-Org", "1"}}};
    auto second = first;
    first.policy.credentials.verified_by = {{Kind::auth, "X-User", false}, {Kind::auth, "X-Org", false}};
    second.policy.credentials.verified_by = {{Kind::auth, "x-org", true}, {Kind::auth, "X-USER", false}};
    CHECK(first.digest().value() == second.digest());
    CHECK(first.digest() != Request().digest());
}

TEST_CASE("requests without a verified value do not share a digest") {
    const bool is_optional = GENERATE(false, true);
    Request first{.verified = {{"X-User", ""}}};
    first.policy.credentials.verified_by.front().optional = is_optional;
    auto second = first;
    second.token = "Bearer b";
    CHECK_FALSE(first.digest());
    CHECK(second.difference(first.record(State::completed)) == "header:authorization");
}

TEST_CASE("a new token owns a record only if both requests have the same verified caller") {
    const auto set = GENERATE(CredentialSet::recognized, CredentialSet::all);
    const auto record = Request().record(State::completed, set);
    CHECK(refreshed.difference(record).empty());
    CHECK(stranger.difference(record) == "header:authorization");
    CHECK(Request{.token = "Bearer b", .verified = {}}.difference(record) == "header:authorization");
    CHECK(Request{.verified = {}}.difference(record).empty());
    CHECK(refreshed.difference(Request{.verified = {}}.record(State::completed, set)) == "header:authorization");
}

TEST_CASE("a verified caller must keep its tenant, its included credentials and its choice of response") {
    const auto set = GENERATE(CredentialSet::recognized, CredentialSet::all);
    const std::string name = GENERATE("x-tenant", "x-tenant-token", "x-badge", "x-dry-run", "last-event-id");
    const auto with = [&](const char* token, const char* value) {
        Request request{.token = token, .fields = {{name, value}, {"Cookie", std::string("session=") + token[7]}}};
        request.policy.credentials.include = {{CredentialKind::header, "X-Badge"}};
        return request;
    };
    const auto record = with("Bearer a", "1").record(State::completed, set);
    CHECK(with("Bearer b", "1").difference(record).empty());
    CHECK(with("Bearer b", "2").difference(record) == "header:" + name);
    CHECK(with("Bearer b", "").difference(record) == "header:" + name);
    CHECK(with("Bearer b", "1").difference(with("Bearer a", "").record(State::completed, set)) == "header:" + name);
}

TEST_CASE("a tenant header is compared for a verified caller even if the binding has no room for its name") {
    const auto with = [](const char* token, const char* tenant) {
        Request request{.token = token, .fields = {{"X-Tenant", tenant}}};
        for (int number = 0; number < 80; ++number) request.fields.add("H" + std::to_string(number), "1");
        return request;
    };
    const auto record = with("Bearer a", "1").record(State::completed);
    CHECK(with("Bearer b", "1").difference(record).empty());
    CHECK_FALSE(with("Bearer b", "2").difference(record).empty());
}

TEST_CASE("a verified caller may change a cookie that the supplement stores without its name") {
    const auto with = [](const char* token, char letter, const char* user = "alice") {
        return Request{
            .token = token, .verified = {{"X-User", user}}, .fields = {{"Cookie", std::string(80, letter) + "=1"}}};
    };
    const auto record = with("Bearer a", 'x').record(State::completed, CredentialSet::recognized);
    CHECK(with("Bearer b", 'y').difference(record).empty());
    CHECK_FALSE(with("Bearer a", 'y', "bob").difference(record).empty());
}

TEST_CASE("a preview header is compared for a verified caller even if the supplement has no room for its name") {
    const auto with = [](const char* token, const char* dry_run) {
        Request request{.token = token, .fields = {{"X-Dry-Run", dry_run}}};
        for (int number = 0; number < 80; ++number) request.fields.add("H" + std::to_string(number), "1");
        return request;
    };
    const auto record = with("Bearer a", "1").record(State::completed, CredentialSet::recognized);
    CHECK(with("Bearer b", "1").difference(record).empty());
    CHECK_FALSE(with("Bearer b", "").difference(record).empty());
}

TEST_CASE("only a verified caller continues with the unfinished record of another token") {
    const auto record = Request().record(GENERATE(State::in_flight, State::unknown));
    CHECK(std::get<ContinueAt>(refreshed.match(match_other_record, record)).id == holder_id);
    CHECK(std::holds_alternative<OwnRecord>(refreshed.match(match_continued_record, record)));
    CHECK(std::get<Mismatch>(stranger.match(match_other_record, record)).kind == ProblemKind::credentials_mismatch);
    CHECK(std::holds_alternative<OwnRecord>(refreshed.match(match_other_record, Request().record(State::completed))));
}

TEST_CASE("an unverified caller is refused while its record under another ID is unfinished") {
    const Request unverified{.verified = {}};
    const auto error = [&](State state) {
        return std::get<Mismatch>(unverified.match(match_other_record, unverified.record(state))).kind;
    };
    CHECK(error(State::in_flight) == ProblemKind::in_flight);
    CHECK(error(State::unknown) == ProblemKind::outcome_unknown);
}

TEST_CASE("equal digests do not grant a record whose fingerprint has other settings") {
    auto record = std::make_shared<Record>(*Request().record(State::completed));
    record->fingerprint.spec = "\xff unreadable";
    CHECK(std::holds_alternative<Mismatch>(Request().match(match_other_record, record)));
}

TEST_CASE("the issuer of a token does not identify a verified caller") {
    Policy policy;
    policy.credentials.verified_by = {{Kind::jwt, "iss", false}};
    const auto head = Request().head();
    const boost::json::object claims{{"iss", "https://login.example"}};
    ScopeSource source{.route = "pay", .head = head};
    source.claims = &claims;
    CHECK_FALSE(caller_digest(policy, source, "k").value().has_value());
}

TEST_CASE("a verified caller must keep an included cookie that the supplement stores without its name") {
    const auto with = [](std::string token, const std::string& value) {
        Request request{.token = std::move(token)};
        request.fields.add("Cookie", std::string(100, 'n') + "=" + value);
        request.policy.credentials.include = {{CredentialKind::cookie, "cart"}};
        return request;
    };
    const auto record = with("Bearer a", "1").record(State::completed, CredentialSet::recognized);
    CHECK(with("Bearer b", "1").difference(record).empty());
    CHECK_FALSE(with("Bearer b", "2").difference(record).empty());
}

TEST_CASE("a request returns to its own ID if the record of the other token has been replaced") {
    for (const auto& record : {Request().record(State::tombstone), Request{.target = "/other"}.record(State::completed),
                               Request{.verified = {}}.record(State::unknown)})
        CHECK(std::get<ContinueAt>(refreshed.match(match_continued_record, record)).id == own_id);
}

}  // namespace credentials_verified_caller_test
