// Tests request fingerprints and their specs. The expected SHA-256 digests are the standard test vectors.

#include "core/key/fingerprint.hpp"

#include "core/record/record.hpp"
#include "support/catch.hpp"

namespace key_fingerprint_test {

using namespace oncegate::base;
using namespace oncegate::core;
using namespace oncegate::http;

namespace {

Digest hash(std::string_view bytes) {
    Sha256 sha;
    sha.update(bytes);
    return sha.finish();
}

RequestHead post(std::string target, Fields fields = {{"Content-Type", "application/json"}}) {
    RequestHead head;
    head.method = "POST";
    head.target = std::move(target);
    head.fields = std::move(fields);
    return head;
}

Fingerprint compute(const RequestHead& head, std::string_view body = "{}") {
    return fingerprint({}, head, BodyView{hash(body), body});
}

}  // namespace

TEST_CASE("fingerprints are hashed with SHA-256") {
    CHECK(to_hex(hash("")) == "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855");
    CHECK(to_hex(hash("abc")) == "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
}

TEST_CASE("a change in any default fingerprint part is detected and identified") {
    const auto original = compute(post("/v1/payments?a=1"));
    CHECK(compute(post("/v1/payments?a=1")) == original);

    CHECK(differing_part(original, compute(post("/v1/payments?a=1"), "{ }")) == "body");
    CHECK(differing_part(original, compute(post("/v1/payments?a=2"))) == "query");
    CHECK(differing_part(original, compute(post("/v1/payment?a=1"))) == "path");
    auto patch = post("/v1/payments?a=1");
    patch.method = "PATCH";
    CHECK(differing_part(original, compute(patch)) == "method");
    CHECK(differing_part(original, compute(post("/v1/payments?a=1", {{"Content-Type", "text/plain"}}))) == "header");
    CHECK(differing_part(original, compute(post("/v1/payments?a=1", {}))) == "header");
    CHECK(differing_part(original, original).empty());
}

TEST_CASE("headers that vary between retries do not affect the fingerprint") {
    const auto original = compute(post("/p"));
    const auto retried = post("/p", {{"Date", "Mon, 30 Nov 2026 10:00:00 GMT"},
                                     {"traceparent", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"},
                                     {"Authorization", "Bearer other"},
                                     {"User-Agent", "x"},
                                     {"content-type", "application/json"},
                                     {"webhook-timestamp", "1"},
                                     {"webhook-signature", "v1,x"}});
    CHECK(compute(retried) == original);
}

TEST_CASE("fingerprints distinguish part boundaries and empty from absent values") {
    CHECK(compute(post("/ab?c")).digest != compute(post("/a?bc")).digest);
    CHECK(compute(post("/a?")).digest != compute(post("/a")).digest);
    CHECK(compute(post("/a", {{"Content-Type", ""}})).digest != compute(post("/a", {})).digest);
}

TEST_CASE("escaped and repeated slashes are significant in a path") {
    CHECK(compute(post("/a%2Fb")).digest != compute(post("/a/b")).digest);
    CHECK(compute(post("/a//b")).digest != compute(post("/a/b")).digest);
}

TEST_CASE("a fingerprint spec round-trips") {
    FingerprintRule rule;
    CHECK(fingerprint_spec(rule) == "2 auto method host path query header:content-type operation body");
    rule.include = {{FingerprintPart::Kind::header, "X-Tenant", false}, {FingerprintPart::Kind::body, {}, false}};
    const auto parsed = parse_fingerprint_spec(fingerprint_spec(rule));
    REQUIRE(parsed);
    CHECK(fingerprint_spec(*parsed) == fingerprint_spec(rule));

    rule.off = true;
    REQUIRE(parse_fingerprint_spec(fingerprint_spec(rule)));
    CHECK(parse_fingerprint_spec(fingerprint_spec(rule))->off);
}

TEST_CASE("a fingerprint spec with an unknown version or request part is rejected") {
    CHECK_FALSE(parse_fingerprint_spec("1 bytes method"));
    CHECK_FALSE(parse_fingerprint_spec("3 json body"));
    CHECK_FALSE(parse_fingerprint_spec("2 xml body"));
    CHECK_FALSE(parse_fingerprint_spec("2 bytes cookie"));
    CHECK_FALSE(parse_fingerprint_spec("2 json body ignored:/a"));
    CHECK_FALSE(parse_fingerprint_spec("2"));
    CHECK_FALSE(parse_fingerprint_spec(""));
}

TEST_CASE("a fingerprint spec that is not in canonical form is rejected") {
    CHECK_FALSE(parse_fingerprint_spec("2  bytes method"));
    CHECK_FALSE(parse_fingerprint_spec("2 bytes header:Content-Type"));
    CHECK_FALSE(parse_fingerprint_spec("2 bytes header:x%41"));
    CHECK_FALSE(parse_fingerprint_spec("2 json ignore:/a body"));
    CHECK_FALSE(parse_fingerprint_spec("2 json json:/a%2d"));
    CHECK_FALSE(parse_fingerprint_spec("2 json json:/a%2"));
}

TEST_CASE("a retry is compared using the fingerprint settings stored with the original record") {
    FingerprintRule old_rule;
    old_rule.include = {{FingerprintPart::Kind::body, {}, false}};
    const auto recorded = fingerprint(old_rule, post("/old"), BodyView{hash("body"), "body"});
    const auto rule = parse_fingerprint_spec(recorded.spec);
    REQUIRE(rule);
    CHECK(fingerprint(*rule, post("/new?x"), BodyView{hash("body"), "body"}) == recorded);
}

TEST_CASE("length prefixes make adjacent hash inputs unambiguous") {
    Sha256 first;
    first.update_prefixed("ab");
    first.update_prefixed("c");
    Sha256 second;
    second.update_prefixed("a");
    second.update_prefixed("bc");
    CHECK(first.finish() != second.finish());
}

}  // namespace key_fingerprint_test
