// Tests which requests without a key have a caller, which are equal, and for how long an equal request is a copy.

#include "core/key/content.hpp"

#include "core/record/classify.hpp"
#include "support/catch.hpp"

namespace key_content_test {

using namespace oncegate::core;
using namespace oncegate::http;
using namespace std::chrono_literals;

namespace {

RequestHead post(Fields fields, std::string target = "/orders") {
    RequestHead head;
    head.method = "POST";
    head.target = std::move(target);
    head.fields = std::move(fields);
    return head;
}

struct Request {
    Fields fields;
    Policy policy{};
    std::string_view certificate{};
    std::string_view address = "192.0.2.1";

    auto inspect(const auto& function) const {
        const auto head = post(fields);
        const auto scope = read_scope(policy.scope, {"route", head, address, certificate}).value();
        const auto credentials = read_credentials({policy, head, {}, certificate}, {policy, CredentialSet::all});
        return function(Sender{policy, head.fields, {address}, scope, credentials});
    }
    bool has_caller() const { return inspect(identifies_caller); }
    std::string key() const {
        return inspect([](const Sender& sender) { return content_key(sender, {}); });
    }
};

Policy make_policy() {
    Policy policy;
    policy.key.content_window = 10s;
    policy.lease = 30s;
    return policy;
}

/// Returns a record that was completed `age` ago, within its lease.
Record completed(int status, milliseconds age) {
    Record record;
    record.state = State::completed;
    record.completed_ms = 1'000;
    record.lease_until_ms = 20'000;
    record.now_ms = 1'000 + age.count();
    auto response = std::make_shared<StoredResponse>();
    response->status = status;
    record.response = std::move(response);
    return record;
}

Disposition classify_content(int status, Storability storability = Storability::replayable) {
    UpstreamResponse response;
    response.status = status;
    response.storability = storability;
    return classify({}, response, {1, KeyKind::content});
}

}  // namespace

TEST_CASE("a value that all visitors can share does not identify a caller") {
    CHECK(!Request{{{"X-Forwarded-Client-Cert", "Hash=0123456789abcdef0123456789abcdef"}}}.has_caller());
    CHECK(!Request{{{"X-Origin-Secret", "0123456789abcdef0123456789abcdef"}}}.has_caller());
    CHECK(!Request{{{"X-Api-Key", "pk_live_0123456789abcdef01234567"}}}.has_caller());
    CHECK(!Request{{{"Cookie", "SERVERID=0123456789abcdef0123456789abcdef"}}}.has_caller());
    for (const auto* value : {"Bearer undefined", "Bearer \"null\"", "Bearer\tnull", "Bearer (null)", "Bearer <nil>",
                              "Bearer ${token}", "Token token=undefined", "Token token=\"\"", "Basic Og=="})
        CHECK(!Request{{{"Authorization", value}}}.has_caller());
    for (const auto* value : {"session={}", "session=%22%22", "session=j%3Anull", "session=e30%3D"})
        CHECK(!Request{{{"Cookie", value}}}.has_caller());
    CHECK(Request{{{"Authorization", "Bearer alice"}}}.has_caller());
    CHECK(Request{{{"Cookie", "JSESSIONID=0123456789abcdef0123456789abcdef"}}}.has_caller());
}

TEST_CASE("the operator declares which values identify a caller") {
    Request cookie{{{"Cookie", "Redmine=alice"}}};
    cookie.policy.credentials.include = {{CredentialKind::cookie, "*"}};
    CHECK(!cookie.has_caller());
    cookie.policy.credentials.include = {{CredentialKind::cookie, "Redmine"}};
    CHECK(cookie.has_caller());

    Request certificate{{}, {}, "CN=gateway"};
    certificate.policy.scope = {{ScopePart::Kind::client_cert, {}, false}};
    CHECK(!certificate.has_caller());
    certificate.policy.credentials.include = {{CredentialKind::client_cert, ""}};
    CHECK(certificate.has_caller());

    Request shared{{{"Authorization", "Bearer public"}}};
    shared.policy.credentials.ignore = {{CredentialKind::header, "Authorization"}};
    CHECK(!shared.has_caller());
}

TEST_CASE("the user agent and the original address separate unverified writes") {
    const auto key = [](const char* agent, const char* addresses, std::string_view peer) {
        Request request{{{"Authorization", "Bearer a"}, {"User-Agent", agent}}};
        if (addresses != nullptr) request.fields.set("X-Forwarded-For", addresses);
        request.address = peer;
        return request.key();
    };
    CHECK(key("a", nullptr, "192.0.2.1") == key("a", nullptr, "192.0.2.1"));
    CHECK(key("a", nullptr, "192.0.2.1") != key("b", nullptr, "192.0.2.1"));
    CHECK(key("a", nullptr, "192.0.2.1") != key("a", nullptr, "192.0.2.2"));
    CHECK(key("a", "192.0.2.1, 10.0.0.1", "10.0.0.3") == key("a", "192.0.2.1, 10.0.0.2", "10.0.0.4"));
    CHECK(key("a", "192.0.2.1", "10.0.0.3") != key("a", "192.0.2.2", "10.0.0.3"));
}

TEST_CASE("only a POST without a method override is matched by its content") {
    const Fields form{{"Content-Type", "application/x-www-form-urlencoded"}};
    CHECK(is_plain_post(post(form), "a=1"));
    CHECK(is_plain_post(post(form), "_method=post"));
    CHECK(!is_plain_post(post(form), "a=1&_method=DELETE"));
    const Fields json{{"Content-Type", "application/json"}};
    CHECK(is_plain_post(post(json), R"({"payment_method":"card"})"));
    for (const auto* body : {R"({"_method":"PUT"})", R"({"_method":["PUT"]})", R"({"_method":"PUT","a":1,"a":2})"})
        CHECK(!is_plain_post(post(json), body));
    CHECK(!is_plain_post(post({{"X-HTTP-Method-Override", "PATCH"}}), ""));
    CHECK(!is_plain_post(post({}, "/orders?_method=DELETE"), ""));
    auto put = post({});
    put.method = "PUT";
    CHECK(!is_plain_post(put, ""));
}

TEST_CASE("a content key stays unknown after a status of 520 or higher or a server error that cannot be stored") {
    CHECK(classify_content(500) == Disposition::complete);
    CHECK(classify_content(524) == Disposition::unknown);
    CHECK(classify_content(500, Storability::too_large) == Disposition::unknown);
    CHECK(classify_content(404, Storability::too_large) == Disposition::release);
    CHECK(classify_content(201, Storability::too_large) == Disposition::complete_unreplayable);
}

TEST_CASE("a success stops copies for the window, a server error for the lease, and a client error not at all") {
    const auto policy = make_policy();
    CHECK(is_copy(policy, completed(201, 9s), 0s));
    CHECK(!is_copy(policy, completed(201, 11s), 0s));
    CHECK(is_copy(policy, completed(500, 29s), 0s));
    CHECK(!is_copy(policy, completed(500, 31s), 0s));
    CHECK(!is_copy(policy, completed(404, 1ms), 0s));
}

TEST_CASE("an outcome that became known late is replayed to a client that obeys Retry-After") {
    auto late = completed(201, 31s);
    late.lease_until_ms = 500;
    CHECK(is_copy(make_policy(), late, 0s));
    auto resolved = completed(201, 31s);
    resolved.attempt = 2;
    CHECK(is_copy(make_policy(), resolved, 0s));
    resolved.now_ms += 3'600'000;
    CHECK(!is_copy(make_policy(), resolved, 0s));
}

TEST_CASE("content keys apply only to the listed paths, with or without a trailing slash") {
    KeyRule rule;
    rule.content_paths = {PathPattern::parse(GENERATE("/orders", "/orders/")).value()};
    CHECK_FALSE(is_content_path(rule, post({}, "/orders")));
    rule.uses_content = true;
    CHECK(is_content_path(rule, post({}, "/orders")));
    CHECK(is_content_path(rule, post({}, "/orders/?a=1")));
    CHECK_FALSE(is_content_path(rule, post({}, "/orders/7")));
    CHECK_FALSE(is_content_path(rule, post({}, "/")));
}

}  // namespace key_content_test
