// Tests the binary encoding of response heads and fingerprints: round trips and the rejection of malformed input.
#include "store/record_codec.hpp"

#include "support/catch.hpp"

namespace oncegate::store::record_codec_test {
namespace {

core::StoredResponse response_with(http::Fields fields) {
    core::StoredResponse response;
    response.status = 201;
    response.reason = "Created";
    response.fields = std::move(fields);
    return response;
}

std::string all_byte_values() {
    std::string bytes;
    for (int value = 0; value < 256; ++value) bytes.push_back(static_cast<char>(value));
    return bytes;
}

core::Fingerprint sample_fingerprint() {
    core::Fingerprint fingerprint;
    fingerprint.spec = "2 bytes method path";
    for (std::size_t index = 0; index < fingerprint.digest.size(); ++index)
        fingerprint.digest[index] = static_cast<std::uint8_t>(255 - index);
    fingerprint.parts = {0, 1, ~std::uint64_t{0}};
    return fingerprint;
}

TEST_CASE("a decoded response head preserves the order and case of its headers") {
    const auto response = response_with({{"Set-Cookie", "a=1"},
                                         {"content-type", "text/plain"},
                                         {"set-cookie", "b=2"},
                                         {"X-Empty", ""},
                                         {"X-Bytes", all_byte_values()}});
    const auto decoded = decode_head(encode_head(response));
    REQUIRE(decoded);
    CHECK(decoded->status == 201);
    CHECK(decoded->reason == "Created");
    CHECK(decoded->fields == response.fields);
}

TEST_CASE("an encrypted response head round-trips without a plaintext status or headers") {
    core::StoredResponse response;
    response.sealed_head = all_byte_values();
    const auto decoded = decode_head(encode_head(response));
    REQUIRE(decoded);
    CHECK(decoded->sealed_head == all_byte_values());
    CHECK(decoded->status == 0);
    CHECK(decoded->fields.empty());
    CHECK_FALSE(decode_head("\x05\x01"));
}

TEST_CASE("a response head without a reason phrase or headers round-trips") {
    core::StoredResponse response;
    response.status = 599;
    const auto decoded = decode_head(encode_head(response));
    REQUIRE(decoded);
    CHECK(decoded->status == 599);
    CHECK(decoded->reason.empty());
    CHECK(decoded->fields.empty());
}

TEST_CASE("the storage format of a response's status and headers does not change") {
    core::StoredResponse response;
    response.status = 204;
    response.reason = "No";
    response.fields.add("A", "bc");
    const char expected[] =
        "\x05\x00\x00\xCC\x00\x00\x00\x02No\x00\x00\x00\x01\x00\x00\x00\x01"
        "A\x00\x00\x00\x02"
        "bc";
    CHECK(encode_head(response) == std::string(expected, sizeof expected - 1));
}

TEST_CASE("the span context is flagged and precedes the status") {
    auto response = response_with({{"A", "b"}});
    const auto untraced = encode_head(response);
    response.span = http::SpanContext("4bf92f3577b34da6a3ce929d0e0e4736", {});  // not stored without a span ID
    CHECK(encode_head(response) == untraced);
    response.span = http::SpanContext("4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7");
    const auto bytes = encode_head(response);
    CHECK(bytes ==
          "\x05\x02"
          "4bf92f3577b34da6a3ce929d0e0e473600f067aa0ba902b7" +
              untraced.substr(2));
    const auto decoded = decode_head(bytes);
    REQUIRE(decoded);
    CHECK(decoded->span == response.span);
    CHECK(decoded->fields == response.fields);
    for (std::size_t length = 0; length < bytes.size(); ++length) CHECK_FALSE(decode_head(bytes.substr(0, length)));
}

TEST_CASE("trailers are flagged and follow the headers") {
    auto response = response_with({{"A", "b"}});
    if (GENERATE(false, true))
        response.span = http::SpanContext("4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7");
    auto flagged = encode_head(response);
    flagged[1] = static_cast<char>(flagged[1] | 4);
    response.trailers = {{"t", "0"}, {"T", ""}};
    const char trailers[] =
        "\0\0\0\x02\0\0\0\x01t\0\0\0\x01"
        "0\0\0\0\x01T\0\0\0\0";
    const auto bytes = encode_head(response);
    CHECK(bytes == flagged + std::string(trailers, sizeof trailers - 1));
    const auto decoded = decode_head(bytes);
    REQUIRE(decoded);
    CHECK(decoded->trailers == response.trailers);
    CHECK(decoded->fields == response.fields);
    CHECK(decoded->span == response.span);
    for (std::size_t length = 0; length < bytes.size(); ++length) CHECK_FALSE(decode_head(bytes.substr(0, length)));
    CHECK_FALSE(decode_head(flagged + std::string(4, '\0')));
}

TEST_CASE("a response head whose span context is not lower-case hex is rejected") {
    auto response = response_with({{"A", "b"}});
    response.span = http::SpanContext("4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7");
    const auto bytes = encode_head(response);
    for (const std::size_t offset : {2U, 33U, 34U, 49U}) {
        for (const char other : {'\0', 'F', 'g', '"'}) {
            auto corrupt = bytes;
            corrupt[offset] = other;
            CHECK_FALSE(decode_head(corrupt));
        }
    }
    CHECK(read_trace("4bf92f3577b34da6a3ce929d0e0e4736").trace() == "4bf92f3577b34da6a3ce929d0e0e4736");
    CHECK(read_trace("4bf92f3577b34da6a3ce929d0e0e473\"").trace().empty());
}

TEST_CASE("a response head truncated at any position is rejected") {
    const auto bytes = encode_head(response_with({{"A", "b"}, {"C", ""}}));
    for (std::size_t size = 0; size < bytes.size(); ++size)
        CHECK_FALSE(decode_head(std::string_view(bytes).substr(0, size)));
}

TEST_CASE("a response head with trailing bytes is rejected") {
    CHECK_FALSE(decode_head(encode_head(response_with({{"A", "b"}})) + '\0'));
}

TEST_CASE("a response head with the wrong version, an unknown flag or an invalid status is rejected") {
    auto bytes = encode_head(response_with({}));
    auto other = bytes;
    other[0] = 3;
    CHECK_FALSE(decode_head(other));
    other = bytes;
    other[1] = 8;
    CHECK_FALSE(decode_head(other));
    other = bytes;
    other[2] = 0;
    other[3] = 99;
    CHECK_FALSE(decode_head(other));
}

TEST_CASE("the record decoder rejects an element count larger than its input before allocating memory") {
    const std::string lines("\x05\x00\x00\xC8\x00\x00\x00\x00\xFF\xFF\xFF\xFF", 12);
    CHECK_FALSE(decode_head(lines));
    const std::string reason("\x05\x00\x00\xC8\xFF\xFF\xFF\xFF", 8);
    CHECK_FALSE(decode_head(reason));
    const auto good = encode_fingerprint(sample_fingerprint());
    auto parts = good.substr(0, good.size() - 4 - 3 * 8 - 4) + std::string("\xFF\xFF\xFF\xFF", 4);
    CHECK_FALSE(decode_fingerprint(parts));
}

TEST_CASE("a stored request head keeps its verified signature scheme apart from its headers") {
    http::RequestHead head;
    head.method = "POST";
    head.target = "/hooks";
    head.fields.add("A", "b");
    const std::string scheme = GENERATE("", "x-signature {body}");
    const auto bytes = encode_request_head(head, scheme);
    const auto decoded = decode_request_head(bytes);
    REQUIRE(decoded);
    CHECK(decoded->verified_scheme == scheme);
    CHECK(decoded->head.target == head.target);
    CHECK(decoded->head.fields == head.fields);
    for (std::size_t size = 0; size < bytes.size(); ++size) CHECK_FALSE(decode_request_head(bytes.substr(0, size)));
}

TEST_CASE("a fingerprint round-trips") {
    const auto fingerprint = sample_fingerprint();
    CHECK(decode_fingerprint(encode_fingerprint(fingerprint)) == fingerprint);
    CHECK(decode_fingerprint(encode_fingerprint(core::Fingerprint())) == core::Fingerprint());
}

TEST_CASE("bound credentials round-trip and cannot be cut off") {
    auto fingerprint = sample_fingerprint();
    fingerprint.credentials = "abc";
    const auto bytes = encode_fingerprint(fingerprint);
    CHECK(decode_fingerprint(bytes) == fingerprint);
    CHECK_FALSE(decode_fingerprint(bytes.substr(0, bytes.size() - 3)));
}

TEST_CASE("fingerprints that differ in any part have different encodings") {
    const auto original = encode_fingerprint(sample_fingerprint());
    auto other = sample_fingerprint();
    SECTION("spec") { other.spec += ' '; }
    SECTION("digest") { other.digest[31] ^= 1; }
    SECTION("part") { other.parts[0] ^= 1; }
    SECTION("number of parts") { other.parts.pop_back(); }
    CHECK(encode_fingerprint(other) != original);
}

TEST_CASE("a fingerprint that is truncated or has trailing bytes is rejected") {
    const auto bytes = encode_fingerprint(sample_fingerprint());
    for (std::size_t size = 0; size < bytes.size(); ++size)
        CHECK_FALSE(decode_fingerprint(std::string_view(bytes).substr(0, size)));
    CHECK_FALSE(decode_fingerprint(bytes + 'x'));
}

TEST_CASE("encoded headers or fingerprints with a flipped bit are rejected or re-encode to the same bytes") {
    const auto head = encode_head(response_with({{"A", "b"}, {"Set-Cookie", "c"}}));
    const auto fingerprint = encode_fingerprint(sample_fingerprint());
    for (int bit = 0; bit < 8; ++bit) {
        for (std::size_t offset = 0; offset < head.size(); ++offset) {
            auto corrupt = head;
            corrupt[offset] = static_cast<char>(corrupt[offset] ^ (1 << bit));
            const auto decoded = decode_head(corrupt);
            if (decoded) CHECK(encode_head(*decoded) == corrupt);
        }
        for (std::size_t offset = 0; offset < fingerprint.size(); ++offset) {
            auto corrupt = fingerprint;
            corrupt[offset] = static_cast<char>(corrupt[offset] ^ (1 << bit));
            const auto decoded = decode_fingerprint(corrupt);
            if (decoded) CHECK(encode_fingerprint(*decoded) == corrupt);
        }
    }
}

}  // namespace
}  // namespace oncegate::store::record_codec_test
