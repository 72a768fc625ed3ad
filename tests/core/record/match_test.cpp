// Tests which requests may use a record, also across redirects.

#include "core/record/match.hpp"

#include <type_traits>

#include "core/credentials/binding.hpp"
#include "core/record/redirect.hpp"
#include "support/catch.hpp"

namespace record_match_test {

using namespace oncegate;
using namespace oncegate::core;

static_assert(!std::is_constructible_v<OwnRecord, RecordPtr> && !std::is_default_constructible_v<OwnRecord>);

namespace {

constexpr RecordId key_id{1};

http::RequestHead post(std::string target, std::string_view session = "session=owner", std::string_view tenant = "a") {
    return {"POST", std::move(target), http::HttpVersion::http11, {{"Cookie", session}, {"X-Tenant", tenant}}};
}

/// The records of one key.
struct Key {
    Policy policy;
    RelatedRecords stored;

    Record& add(const RecordId& id, const http::RequestHead& head, State state, int status = 201,
                http::Fields fields = {}) {
        auto record = std::make_shared<Record>();
        record->id = id;
        record->state = state;
        record->fingerprint = fingerprint(policy.fingerprint, head, {});
        record->fingerprint.credentials = bind_credentials({policy, head, "k"}, CredentialSet::all);
        auto response = std::make_shared<StoredResponse>();
        response->status = status;
        response->fields = std::move(fields);
        if (state == State::completed) record->response = response;
        stored[id] = record;
        return *record;
    }

    /// Compares `head` with `local`, or with the stored record if that is null.
    Match match(const http::RequestHead& head, const RecordPtr& local = nullptr) {
        const auto record = local ? local : stored.at(key_id);
        const auto own = fingerprint(*parse_fingerprint_spec(record->fingerprint.spec), head, {});
        for (RelatedRecords related;;) {
            auto result = match_record({key_id, {policy, head, "k"}, own, true, 0}, record, related);
            const auto* read = std::get_if<ReadRelated>(&result);
            if (read == nullptr) return result;
            REQUIRE(related.emplace(read->id, stored[read->id]).second);
        }
    }

    ProblemKind error(const http::RequestHead& head) { return std::get<Mismatch>(match(head)).kind; }
    int replayed(const http::RequestHead& head) { return std::get<OwnRecord>(match(head))->response->status; }
};

}  // namespace

TEST_CASE("only the same request of the same caller owns an unexpired record") {
    Key key;
    key.policy.delivery = GENERATE(Delivery::sync, Delivery::async);
    const auto state = GENERATE(State::in_flight, State::unknown, State::completed, State::not_replayable);
    const auto& record = key.add(key_id, post("/a"), state);
    key.policy.fingerprint.off = GENERATE(false, true);  // The record keeps its own settings.
    CHECK(&*std::get<OwnRecord>(key.match(post("/a"))) == &record);
    CHECK(key.error(post("/b")) == ProblemKind::key_reused);
    for (const auto* target : {"/a", "/b"})
        CHECK(key.error(post(target, "session=other")) == ProblemKind::credentials_mismatch);
}

TEST_CASE("after_ttl decides about an expired key, whatever the request") {
    Key key;
    key.add(key_id, post("/a/"), State::tombstone);
    const auto request = GENERATE(post("/a/"), post("/a"), post("/a", "session=other"));
    CHECK(std::get<Outdated>(key.match(request)).current == nullptr);
    key.policy.after_ttl = AfterTtl::reject;
    CHECK(key.error(request) == ProblemKind::key_expired);
}

TEST_CASE("a tenant header in the fingerprint separates callers") {
    Key key;
    key.policy.fingerprint.include.push_back({FingerprintPart::Kind::header, "X-Tenant"});
    key.add(key_id, post("/a"), State::completed);
    if (GENERATE(false, true)) key.policy = {};
    CHECK(key.replayed(post("/a")) == 201);
    for (const auto* tenant : {"b", ""})
        CHECK(key.error(post("/a", "session=owner", tenant)) == ProblemKind::credentials_mismatch);
}

TEST_CASE("a record whose binding lacks a tenant header of its fingerprint is never replayed") {
    Key key;
    key.policy.fingerprint.include.push_back({FingerprintPart::Kind::header, "X-Tenant"});
    const auto without_tenant = post("/a", "session=owner", "");
    auto& record = key.add(key_id, post("/a"), State::completed);
    record.fingerprint.credentials = bind_credentials({key.policy, without_tenant, "k"}, CredentialSet::all);
    if (GENERATE(false, true)) key.policy = {};
    for (const auto* tenant : {"a", "b"})
        CHECK(key.error(post("/a", "session=owner", tenant)) == ProblemKind::credentials_mismatch);
    CHECK(key.error(without_tenant) == ProblemKind::key_reused);
}

TEST_CASE("a redirect is replayed with the cookie of its target only if both have the same caller") {
    Key key;
    key.add(key_id, post("/a"), State::completed, 307, {{"Location", "/b"}});
    const auto target_id = next_target_id(key_id);
    key.add(target_id, post("/b"), State::completed, 201, {{"Set-Cookie", "session=new"}});
    CHECK(key.replayed(post("/a")) == 307);
    CHECK(key.replayed(post("/a", "session=new")) == 307);
    CHECK(key.error(post("/a", "session=other")) == ProblemKind::credentials_mismatch);
    key.add(target_id, post("/b"), State::completed, 201, {{"Set-Cookie", "session=new"}}).state = State::tombstone;
    CHECK(key.error(post("/a", "session=new")) == ProblemKind::credentials_mismatch);
    key.add(target_id, post("/b", "session=other"), State::completed);
    CHECK(key.error(post("/a", "session=other")) == ProblemKind::credentials_mismatch);
}

TEST_CASE("only the Location of a kept redirect continues with another record") {
    Key key;
    key.add(key_id, post("/a"), State::completed, 307, {{"Location", "/b"}});
    key.add(next_target_id(key_id), post("/b"), State::completed, 307, {{"Location", "/c"}});
    CHECK(std::get<FollowsRedirect>(key.match(post("/b"))).id == next_target_id(key_id));
    CHECK(std::get<FollowsRedirect>(key.match(post("/c"))).id == next_target_id(next_target_id(key_id)));
    CHECK(key.error(post("/d")) == ProblemKind::key_reused);
}

TEST_CASE("a local record of another target is outdated if the store has its redirect") {
    Key key;
    const auto local = std::make_shared<Record>();
    local->is_local = true;
    local->fingerprint = key.add(key_id, post("/a"), State::completed, 307, {{"Location", "/b"}}).fingerprint;
    CHECK(std::get<Outdated>(key.match(post("/b"), local)).current == key.stored.at(key_id));
}

TEST_CASE("an attempt does not own the record of another request or caller") {
    Key key;
    const auto claimed = key.add(key_id, post("/a"), State::completed).fingerprint;
    CHECK(match_claim(claimed, key.stored[key_id]).has_value());
    key.add(key_id, post("/a"), State::tombstone);
    CHECK_FALSE(match_claim(claimed, key.stored[key_id]).has_value());
    key.add(key_id, GENERATE(post("/b"), post("/a", "session=other")), State::completed);
    CHECK_FALSE(match_claim(claimed, key.stored[key_id]).has_value());
}

TEST_CASE("with receipts, a request that may follow the redirect of a later attempt is not told to use a new key") {
    Key key;
    auto& record = key.add(key_id, post("/a"), State::unknown);
    record.attempt = 2;
    CHECK(key.error(post("/b")) == ProblemKind::key_reused);
    add_operation_id(key_id, record.fingerprint);
    CHECK(key.error(post("/b")) == ProblemKind::outcome_unknown);
    CHECK(key.error(post("/b", "session=other")) == ProblemKind::credentials_mismatch);
    record.state = State::in_flight;
    CHECK(key.error(post("/b")) == ProblemKind::in_flight);
    record.attempt = 1;
    CHECK(key.error(post("/b")) == ProblemKind::key_reused);
}

}  // namespace record_match_test
