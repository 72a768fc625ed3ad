// Tests the replacement of a path prefix.

#include "http/routing/edits.hpp"
#include "support/catch.hpp"

namespace routing_prefix_rewrite_test {

using oncegate::http::PrefixRewrite;

TEST_CASE("a prefix is replaced, and the rest of the target keeps its encoding") {
    const PrefixRewrite rule{"/billing/eu", "/v1"};
    CHECK(rule.apply("/billing/eu") == "/v1");
    CHECK(rule.apply("/billing/eu/") == "/v1/");
    CHECK(rule.apply("/billing/eu?next=/billing/eu") == "/v1?next=/billing/eu");
    CHECK(rule.apply("/billing/eu/a%2fb//%41%%32%65?q=%20") == "/v1/a%2fb//%41%%32%65?q=%20");
    CHECK(rule.apply("//%62illing//e%75/a") == "/v1/a");
    CHECK(rule.inverse().apply("/v1/a") == "/billing/eu/a");
}

TEST_CASE("a prefix matches only whole segments") {
    const PrefixRewrite rule{"/billing/eu", "/v1"};
    for (const auto* target : {"/", "/billing", "/billing/", "/billing/europe", "/billing%2Feu", "/Billing/eu", "*"}) {
        CAPTURE(target);
        CHECK_FALSE(rule.apply(target));
    }
}

TEST_CASE("a prefix can be removed or added") {
    const PrefixRewrite remove{"/billing", ""};
    CHECK(remove.apply("/billing") == "/");
    CHECK(remove.apply("/billing?a") == "/?a");
    CHECK(remove.apply("/billing//evil.example/a") == "/evil.example/a");
    CHECK(remove.inverse().apply("/") == "/billing/");
    CHECK(remove.inverse().apply("/a?b") == "/billing/a?b");
}

TEST_CASE("a path that could leave the replacement prefix is not safe to rewrite") {
    for (const auto* path : {"/a/..", "/a/../a/b", "/./a/b", "/a/%2e%2E/b", "/a/..%2Fb", "/a/x%2f..%2f..%2fb",
                             "/a/..;x/b", "/a/..%5Cb", "/a/..\\b", "/a/..%00", "/a/\\host/b"}) {
        CAPTURE(path);
        CHECK_FALSE(PrefixRewrite::is_safe_path(path));
    }
    for (const auto* path : {"/a/b", "/a/.well-known/b.json", "/a/b..c", "/a/b%2Fc", "/a/%252e%252e"}) {
        CAPTURE(path);
        CHECK(PrefixRewrite::is_safe_path(path));
    }
}

}  // namespace routing_prefix_rewrite_test
