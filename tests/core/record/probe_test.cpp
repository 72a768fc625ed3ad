// Tests which outcome probes are sent, and which lists in their responses are conclusive.

#include "core/record/probe.hpp"

#include "support/catch.hpp"

namespace record_probe_test {

using namespace oncegate;
using namespace oncegate::core;

namespace {

std::optional<std::string> probe_target(const AskRule& rule, std::string_view key) {
    const auto probe = make_probe(rule, key, {});
    return probe ? std::optional(probe->target) : std::nullopt;
}

AskRule lookup_by_label() {
    AskRule rule;
    rule.get = "/orders?id={order}";
    rule.post = http::PathPattern::parse("/orders").value();
    rule.result = "/results/*/id";
    return rule;
}

}  // namespace

TEST_CASE("the idempotency key is percent-encoded in the outcome probe URL (ask.get)") {
    AskRule rule;
    rule.get = "/payments/by-key/{key}/status?full=1";
    CHECK(probe_target(rule, "a b;c?\xC3\xA9") == "/payments/by-key/a%20b%3Bc%3F%C3%A9/status?full=1");
    CHECK(probe_target(rule, "...") == "/payments/by-key/.../status?full=1");
    CHECK(probe_target(rule, "..") == std::nullopt);
    CHECK(probe_target(rule, ".") == std::nullopt);
    rule.get = "/by/.{key}";
    CHECK(probe_target(rule, ".") == std::nullopt);
    rule.get = "/by?key={key}";
    CHECK(probe_target(rule, "..") == "/by?key=..");
}

TEST_CASE("a key that could allow path traversal is not inserted into an outcome probe path") {
    using namespace std::string_view_literals;
    AskRule rule;
    for (const auto key : {"x/../../admin"sv, "a/b"sv, "..\\admin"sv, "..%2Fadmin"sv, "%2e%2e"sv, "a\0b"sv}) {
        CAPTURE(key);
        rule.get = "/receipts/{key}?full=1";
        CHECK(probe_target(rule, key) == std::nullopt);
        rule.get = "/receipts?full=1&key={key}";
        CHECK(probe_target(rule, key).has_value());
    }
    CHECK(probe_target(rule, "x/..") == "/receipts?full=1&key=x%2F..");
}

TEST_CASE("the placeholders of ask.get are listed in order") {
    CHECK(probe_placeholders("/shops/{shop}/orders?key={key}") == std::vector<std::string_view>{"shop", "key"});
    CHECK(probe_placeholders("/orders").empty());
}

TEST_CASE("ask.post limits the probe to POST requests for its path") {
    const auto rule = lookup_by_label();
    for (const auto* target : {"/orders", "/orders/", "/orders?a=1", "/%6Frders"}) {
        CAPTURE(target);
        CHECK(probe_applies(rule, "POST", target));
        CHECK_FALSE(probe_applies(rule, "PATCH", target));
    }
    for (const auto* target : {"/", "/orders/7/refunds", "/orders2", "/orders/../refunds"}) {
        CAPTURE(target);
        CHECK_FALSE(probe_applies(rule, "POST", target));
        CHECK(probe_applies(AskRule(), "PATCH", target));
    }
}

TEST_CASE("probes for a key prove its absence only if the spelling of the first attempt is known") {
    using enum KeySpelling;
    struct Row {
        const char* get;
        KeySpelling first;
        KeySpelling retry;
        std::vector<std::string> keys;
        bool proves_absence;
    };
    const Row rows[] = {
        {"/{key}", plain, quoted, {"k"}, true},
        {"/{key}", quoted, plain, {"k", "\"k\""}, true},
        {"/{key}", upper_case, unknown, {"k", "K"}, true},
        {"/{key}", unknown, quoted, {"k", "\"k\""}, false},
        {"/{key}", unknown, unknown, {"k"}, false},
        {"/{order}", unknown, quoted, {"k"}, true},
    };
    for (const auto& row : rows) {
        CAPTURE(row.get, row.first, row.retry);
        AskRule rule;
        rule.get = row.get;
        const auto plan = plan_probes(rule, "k", row.first, row.retry);
        CHECK(plan.keys == row.keys);
        CHECK(plan.proves_absence == row.proves_absence);
    }
}

TEST_CASE("a lookup by label needs the exact label and path of the original request") {
    auto rule = lookup_by_label();
    RequestSummary original;
    original.method = "POST";
    original.path = "/orders";
    original.labels = {{"order", "a/b&c"}};
    const auto probe = make_probe(rule, "k", original).value();
    CHECK(probe.target == "/orders?id=a%2Fb%26c");
    CHECK(probe.identifier == "a/b&c");

    SECTION("the request is a refund") { original.path = "/orders/7/refunds"; }
    SECTION("the label is missing") { original.labels.clear(); }
    SECTION("the label would add a path segment") { rule.get = "/orders/{order}"; }
    SECTION("the stored path may be truncated") {
        rule.post = http::PathPattern::parse("/{shop}").value();
        original.path.resize(max_summary_path_bytes, 's');
    }
    CHECK(make_probe(rule, "k", original).has_error());
}

TEST_CASE("a probe must repeat each query parameter of the request except the key") {
    KeyRule rule;
    rule.from[0][0] = {KeyLocation::Kind::query, "token"};
    const ProbeRequest probe{"/orders?shop=12&id=7", "7"};
    for (const std::string query : {"", "?", "?shop=12", "?id=7&shop=12", "?token=k&shop=12"}) {
        CAPTURE(query);
        CHECK_FALSE(omits_parameter(rule, probe, "/orders" + query));
    }
    for (const std::string query : {"?shop=1", "?hop=12", "?shop=12&shop=13", "?token=k&tenant=a", "?sandbox"}) {
        CAPTURE(query);
        CHECK(omits_parameter(rule, probe, "/orders" + query));
    }
}

TEST_CASE("the only element of a list is the result of a probe, with its numbers unchanged") {
    for (const std::string element : {R"({"id":"7"})", R"({"id":7,"total":1.10})", R"({"lines":[1,2],"id":7.0})"}) {
        const auto body = R"({"results":[)" + element + R"(],"count":1})";
        CHECK(select_probe_result(lookup_by_label(), "7", {}, body).value() == element);
    }
}

TEST_CASE("an empty list shows that a request was not executed only with ask.release_if_empty") {
    auto rule = lookup_by_label();
    CHECK(select_probe_result(rule, "7", {}, R"({"results":[]})").has_error());
    rule.release_if_empty = true;
    CHECK(select_probe_result(rule, "7", {}, R"({"results":[]})").value().empty());
}

TEST_CASE("any other response to a list probe leaves the outcome unknown") {
    auto rule = lookup_by_label();
    rule.release_if_empty = GENERATE(false, true);
    for (const auto* body :
         {"", "<html>", "[]", "{}", R"({"results":null})", R"({"results":{}})", R"({"results":[])",
          R"({"results":[7]})", R"({"results":[{}]})", R"({"results":[{"id":70}]})", R"({"results":[{"id":"7.0"}]})",
          R"({"results":[{"id":[7]}]})", R"({"results":[{"id":7},{"id":7}]})"}) {
        CAPTURE(body);
        CHECK(select_probe_result(rule, "7", {}, body).has_error());
    }
    CHECK(select_probe_result(rule, "7", {{"Content-Encoding", "gzip"}}, R"({"results":[]})").has_error());
}

TEST_CASE("the result of a probe has none of the headers that describe the list") {
    const auto keeps = [](std::string_view name) {
        http::Fields fields{{name, "a"}, {"Content-Type", "application/hal+json"}};
        describe_probe_result(fields);
        CHECK(fields.combined("Content-Type") == "application/json");
        return fields.contains(name);
    };
    for (const auto* name : {"ETag", "Last-Modified", "Content-Digest", "Content-Encoding", "Content-Length", "Link"}) {
        CAPTURE(name);
        CHECK_FALSE(keeps(name));
    }
    CHECK(keeps("Cache-Control"));
    CHECK(keeps("Access-Control-Allow-Origin"));
}

}  // namespace record_probe_test
