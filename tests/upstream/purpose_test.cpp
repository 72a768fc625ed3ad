#include "upstream/http2_connections.hpp"

#include "support/catch.hpp"

namespace purpose_test {

using namespace oncegate;
using upstream::Purpose;
using upstream::purpose_of;

http::RequestHead post_with(std::string_view name, std::string_view value) {
    http::RequestHead head{"POST", "/v1/pay?a=%20", http::HttpVersion::http11, {}};
    head.fields.add(name, value);
    return head;
}

Purpose purpose_with(std::string_view name, std::string_view value) {
    return purpose_of(post_with(name, value), true, false);
}

TEST_CASE("ordinary requests share an HTTP/2 connection with their own kind") {
    CHECK(purpose_of(post_with("Accept", "*/*"), false, false) == Purpose::plain);
    CHECK(purpose_with("Host", "[::1]:8080") == Purpose::keyed);
    CHECK(purpose_with("X_Empty", "") == Purpose::keyed);
    CHECK(purpose_with("Cookie", std::string(6000, 'c')) == Purpose::keyed);
    for (const auto* value : {"", "AA", "AA==", "AAE", "+/+/"}) CHECK(purpose_with("x-bin", value) == Purpose::keyed);
}

TEST_CASE("an unusual request uses an HTTP/2 connection alone") {
    for (const auto* value : {"!!!!", "A", "AB", "AB==", "A===", "AA==AA", "AA,AA", "-_-_"})
        CHECK(purpose_with("X-Bin", value) == Purpose::isolated);
    CHECK(purpose_with("Host", "") == Purpose::isolated);
    CHECK(purpose_with("X-Field", "\x7f") == Purpose::isolated);
    CHECK(purpose_with("X-Field", "caf\xc3\xa9") == Purpose::isolated);
    CHECK(purpose_with("X!", "1") == Purpose::isolated);

    auto head = post_with("Accept", "*/*");
    CHECK(purpose_of(head, false, true) == Purpose::isolated);
    head.target = "/\x7f";
    CHECK(purpose_of(head, false, false) == Purpose::isolated);
    head.target = "/";
    head.method = "PRI";
    CHECK(purpose_of(head, false, false) == Purpose::isolated);
}

TEST_CASE("a request that authenticates its HTTP/2 connection uses it alone") {
    for (const auto* value : {"NTLM abcd", "negotiate abcd", "Bearer a, Kerberos abcd"})
        CHECK(purpose_with("Authorization", value) == Purpose::isolated);
    for (const auto* value : {"Basic YTpi", "Bearer NTLM", "Digest username=\"ntlm\", nonce=\"1\""})
        CHECK(purpose_with("Authorization", value) == Purpose::keyed);
}

}  // namespace purpose_test
