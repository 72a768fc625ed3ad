// Tests which writes have a caller, and which have the same sender.

#include "observe/sender.hpp"

#include "support/catch.hpp"

namespace observe_sender_test {

using namespace oncegate::core;
using namespace oncegate::http;
using namespace oncegate::observe;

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
        const auto caller = read_keyless_caller({policy, head, {}, certificate}, scope);
        return function(Sender{caller, {address}});
    }
    bool has_caller() const { return inspect(identifies_caller); }
    std::vector<std::string> values() const {
        return inspect([](const Sender& sender) {
            std::vector<std::string> values;
            for_each_sender_value(sender, [&](std::string_view value) { values.emplace_back(value); });
            return values;
        });
    }
};

}  // namespace

TEST_CASE("a value that all visitors can share does not identify a caller") {
    CHECK(!Request{{{"X-Forwarded-Client-Cert", "Hash=0123456789abcdef0123456789abcdef"}}}.has_caller());
    CHECK(!Request{{{"X-Origin-Secret", "0123456789abcdef0123456789abcdef"}}}.has_caller());
    CHECK(!Request{{{"X-Api-Key", "pk_live_0123456789abcdef01234567"}}}.has_caller());
    CHECK(!Request{{{"Cookie", "SERVERID=0123456789abcdef0123456789abcdef"}}}.has_caller());
    for (const auto* value : {"Bearer undefined", "Bearer \"null\"", "Bearer\tnull", "Bearer (null)", "Bearer <nil>",
                              "Bearer ${token}", "Token token=undefined", "Token token=\"\"", "Basic Og=="})
        CHECK(!Request{{{"Authorization", value}}}.has_caller());
    for (const auto* value : {"session={}", "session=%22%22", "session=j%3Anull", "session=e30%3D",
                              "session=user%3Aundefined", "session=some+anonymous"})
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
        return request.values();
    };
    CHECK(key("a", nullptr, "192.0.2.1") == key("a", nullptr, "192.0.2.1"));
    CHECK(key("a", nullptr, "192.0.2.1") != key("b", nullptr, "192.0.2.1"));
    CHECK(key("a", nullptr, "192.0.2.1") != key("a", nullptr, "192.0.2.2"));
    CHECK(key("a", "192.0.2.1, 10.0.0.1", "10.0.0.3") == key("a", "192.0.2.1, 10.0.0.2", "10.0.0.4"));
    CHECK(key("a", "192.0.2.1", "10.0.0.3") != key("a", "192.0.2.2", "10.0.0.3"));
}

}  // namespace observe_sender_test
