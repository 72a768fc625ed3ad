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
    CHECK(compare("//b.example/pay/order?a", "http://b.example/pay/order?a") == Target::original);

    rule.include.assign(1, {core::FingerprintPart::Kind::path, {}, false});
    CHECK(compare("/done", "/done?b") == Target::location);
    CHECK(compare("/done", "/pay/order?b") == Target::original);
}

TEST_CASE("a request repeats a redirected one only if nothing but the target has changed to the Location") {
    struct Row {
        const char* location;
        const char* method;
        const char* host;
        const char* target;
        bool repeats;
    };
    const Row rows[] = {
        {"/new?a", "POST", "a.example", "/new?a", true},
        {"/new?a", "POST", "a.example", "/new?b", false},
        {"/new", "POST", "a.example", "/other", false},
        {"/new", "PUT", "a.example", "/new", false},
        {"/new", "POST", "b.example", "/new", false},
        {"https://B.example/new", "POST", "b.example", "/new", true},
        {"https://b.example/new", "POST", "c.example", "/new", false},
        {"//b.example", "POST", "b.example", "/", true},
        {"/new?to=http://b.example", "POST", "b.example", "/new?to=http://b.example", false},
    };
    const http::RequestHead first{"POST", "/old", http::HttpVersion::http11, {{"Host", "a.example"}}};
    const core::FingerprintRule rule;
    for (const auto& row : rows) {
        CAPTURE(row.location, row.method, row.host, row.target);
        auto response = std::make_shared<core::StoredResponse>();
        response->fields.add("Location", row.location);
        core::Record record;
        record.fingerprint = core::fingerprint(rule, first, {});
        record.response = response;
        const http::RequestHead next{row.method, row.target, http::HttpVersion::http11, {{"Host", row.host}}};
        CHECK(core::repeats_at_location(record, next, core::fingerprint(rule, next, {})) == row.repeats);
        // Fingerprints with different settings cannot be compared.
        CHECK_FALSE(core::repeats_at_location(record, next, core::fingerprint(core::with_raw_body(rule), next, {})));
    }
}

TEST_CASE("an event route does not keep a redirect to a login page, which would block redeliveries") {
    const http::RequestHead request{"POST", "/hook", http::HttpVersion::http11, {}};
    http::ResponseHead response;
    response.status = 307;
    response.fields.add("Location", "/login?next=hook");
    core::Policy policy;
    policy.unknown_outcome = core::UnknownOutcome::retry;
    policy.fingerprint.include.assign(1, {core::FingerprintPart::Kind::query, {}, false});
    CHECK(core::redirects_elsewhere(policy, request, response));
    policy.credentials.for_events = true;
    CHECK_FALSE(core::redirects_elsewhere(policy, request, response));
}

}  // namespace record_redirect_test
