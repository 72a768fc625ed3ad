#include "core/record/redirect.hpp"

#include "core/record/summary.hpp"
#include "support/catch.hpp"

namespace record_redirect_test {

using namespace oncegate;

TEST_CASE("only a request for the Location follows a kept redirect") {
    core::FingerprintRule rule;
    const auto compare = [&](std::string_view location, const char* target) {
        http::RequestHead head;
        head.method = "POST";
        head.target = "/pay/order?a";
        core::StoredResponse response;
        if (!location.empty()) response.fields.add("Location", location);
        core::Record record;
        record.fingerprint = core::fingerprint(rule, head, {});
        record.summary = core::encode_summary({head}, {});
        record.response = std::make_shared<const core::StoredResponse>(response);
        head.target = target;
        return core::compare_with_redirect(record, head);
    };
    using Target = core::RedirectTarget;
    CHECK(compare("../done?b#c", "/done/?b") == Target::location);
    CHECK(compare("?b", "/pay/order?b") == Target::location);
    CHECK(compare("/done", "/pay/order?b") == Target::other);
    CHECK(compare("/done", "/done?b") == Target::other);
    CHECK(compare("", "/done") == Target::other);
    CHECK(compare("//b.example/pay/order?a", "http://b.example/pay/order?a") == Target::location);
    CHECK(compare("/pay/order/?a", "/pay/order/?a") == Target::location);
    CHECK(compare("/done", "/pay/order/?a") == Target::original);

    rule.include.assign(1, {core::FingerprintPart::Kind::path, {}, false});
    CHECK(compare("/done", "/done?b") == Target::location);
    CHECK(compare("/done", "/pay/order?b") == Target::original);
}

TEST_CASE("a redirect corrects slashes only if it keeps the host, the query and the rest of the path") {
    core::Policy policy;
    http::RequestHead request{"POST", "/orders?a=1", http::HttpVersion::http11, {{"Host", "a.example"}}};
    const auto corrects = [&](std::string_view location, int status = 308) {
        core::StoredResponse response;
        response.status = status;
        response.fields.add("Location", location);
        core::Record record;
        record.state = core::State::completed;
        record.fingerprint = core::fingerprint(policy.fingerprint, request, {});
        record.response = std::make_shared<const core::StoredResponse>(response);
        return core::corrects_slashes(policy, record, request);
    };
    for (const auto* location : {"/orders/?a=1", "https://a.example/orders/?a=1", "orders/?a=1"})
        CHECK(corrects(location));
    for (const auto* location :
         {"/orders?a=1", "/secret/../orders/?a=1", "/orders/", "/orders/?a=2", "/orders/7?a=1",
          "https://b.example/orders/?a=1", "/orders/?a=1#token", "https://user@a.example/orders/?a=1", ""})
        CHECK_FALSE(corrects(location));
    CHECK(corrects("/orders/?a=1", 307));
    for (const int status : {301, 302, 303, 201}) CHECK_FALSE(corrects("/orders/?a=1", status));
    request.method = "PATCH";
    CHECK(corrects("/orders/?a=1", 301));
    policy.fingerprint.include.assign(1, {core::FingerprintPart::Kind::path, {}, false});
    CHECK_FALSE(corrects("/orders/?a=1"));
}

TEST_CASE("a redirect is kept if the fingerprint can tell its target from the request") {
    core::Policy policy;
    http::RequestHead request{"PUT", "/pay", http::HttpVersion::http11, {{"Host", "a.example"}}};
    const auto is_kept = [&](std::string_view location, int status = 307) {
        http::ResponseHead response;
        response.status = status;
        response.fields.add("Location", location);
        return core::redirects_elsewhere(policy, request, response);
    };
    for (const auto* location : {"/pay/", "/other", "?a", "https://b.example/pay"}) CHECK(is_kept(location));
    for (const auto* location : {"#top", "/%70ay", "https://A.example:8443/pay"}) CHECK_FALSE(is_kept(location));
    CHECK(is_kept("/pay/", 301));
    CHECK_FALSE(is_kept("/other", 301));
    request.fields.add("X-Forwarded-Host", "b.example");
    CHECK_FALSE(is_kept("https://b.example/pay"));
    request.fields.set("Host", "127.0.0.1:8080");  // nginx sends the address of its upstream by default.
    CHECK_FALSE(is_kept("https://c.example/pay"));
    policy.fingerprint.off = true;
    CHECK_FALSE(is_kept("/other"));
}

TEST_CASE("an event route does not keep a redirect to a login page, which would block redeliveries") {
    const http::RequestHead request{"POST", "/hook", http::HttpVersion::http11, {}};
    http::ResponseHead response;
    response.status = 307;
    response.fields.add("Location", "/login?next=hook");
    core::Policy policy;
    policy.unknown_outcome = core::UnknownOutcomeRule::retry;
    policy.fingerprint.include.assign(1, {core::FingerprintPart::Kind::query, {}, false});
    CHECK(core::redirects_elsewhere(policy, request, response));
    policy.credentials.for_events = true;
    CHECK_FALSE(core::redirects_elsewhere(policy, request, response));
}

}  // namespace record_redirect_test
