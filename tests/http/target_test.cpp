#include "http/target.hpp"

#include "support/catch.hpp"

namespace target_test {

using namespace oncegate::http;

TEST_CASE("the authority of an absolute-form target takes precedence over Host") {
    const auto host = [](const char* method, const char* target) {
        return std::string(effective_host({method, target, HttpVersion::http11, {{"Host", "two.example"}}}));
    };
    CHECK(host("GET", "http://one.example:81/x") == "one.example:81");
    CHECK(host("GET", "https://one.example?q") == "one.example");
    CHECK(host("GET", "/http://one.example/") == "two.example");
    CHECK(host("OPTIONS", "*") == "two.example");
    CHECK(host("CONNECT", "one.example:443") == "one.example:443");
    CHECK(effective_host({"GET", "/", HttpVersion::http10, {}}).empty());
}

TEST_CASE("a target is split into path and query without decoding") {
    struct Split {
        std::string_view target, path, query;
    };
    const auto row = GENERATE(values<Split>({
        {"/", "/", ""},
        {"/a/b?c=d", "/a/b", "?c=d"},
        {"/a?", "/a", "?"},
        {"/a?b?c", "/a", "?b?c"},
        {"//a/../%7e?x", "//a/../%7e", "?x"},
        {"http://h/p?q", "/p", "?q"},
        {"http://h", "/", ""},
        {"http://h?q", "/", "?q"},
        {"https://h:1/", "/", ""},
        {"/x?u=http://h/p", "/x", "?u=http://h/p"},
        {"*", "*", ""},
        {"example.com:443", "example.com:443", ""},
    }));
    INFO(row.target);
    const auto parts = split_target(row.target);
    CHECK(parts.path == row.path);
    CHECK(parts.query == row.query);
}

TEST_CASE("a method is reported as having the wrong case only if there is no exact match") {
    const std::vector<std::string> known{"POST", "PATCH", "purge", "Purge"};
    const auto lookup = [&](std::string_view method) { return find_miscased_method(method, known); };
    CHECK(lookup("patch") == "PATCH");
    CHECK(lookup("Post") == "POST");
    CHECK(lookup("POST").empty());
    CHECK(lookup("purge").empty());
    CHECK(lookup("Purge").empty());
    CHECK_FALSE(lookup("PURGE").empty());
    CHECK(lookup("POS").empty());
    CHECK(lookup("brew").empty());
}

}  // namespace target_test
