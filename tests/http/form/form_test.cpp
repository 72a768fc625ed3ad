// Tests for form digests, field lookup and malformed forms (WHATWG URL; RFC 7578; RFC 2046, section 5.1.1).

#include "http/form/form.hpp"

#include <algorithm>
#include <cctype>
#include <random>

#include "support/catch.hpp"

namespace form_form_test {

using namespace oncegate::base;
using namespace oncegate::http;

namespace {

constexpr std::string_view urlencoded = "application/x-www-form-urlencoded";

std::optional<Digest> hash_pairs(std::string_view body) { return form_digest(urlencoded, body); }

using Values = std::vector<std::string>;

std::string replace_all(std::string text, std::string_view from, std::string_view to) {
    for (auto offset = text.find(from); offset != std::string::npos; offset = text.find(from, offset + to.size())) {
        text.replace(offset, from.size(), to);
    }
    return text;
}

/// Converts LF to CRLF.
std::string crlf(std::string text) { return replace_all(std::move(text), "\n", "\r\n"); }

std::string multipart(std::string_view boundary) {
    return std::string("multipart/form-data; boundary=").append(boundary);
}

std::optional<Digest> hash_parts(std::string_view body) { return form_digest(multipart("b"), crlf(std::string(body))); }

/// Returns a typical multipart part for one form field.
std::string field(std::string_view name, std::string_view value) {
    std::string text = "--b\nContent-Disposition: form-data; name=\"";
    return text.append(name).append("\"\n\n").append(value).append("\n");
}

const std::string two_fields = field("amount", "100") + field("currency", "EUR") + "--b--\n";

}  // namespace

TEST_CASE("escaping does not affect the digest of a URL-encoded form") {
    using Pair = std::pair<std::string_view, std::string_view>;
    const auto bodies = GENERATE(values<Pair>({
        {"a=1&b=2", "%61=%31&b=2"},
        {"a=x+y", "a=x%20y"},
        {"a=%c3%a9", "a=%C3%A9"},
        {"a=\xC3\xA9", "a=%C3%A9"},
        {"a=1&&b=2&", "a=1&b=2"},
        {"a", "a="},
        {"a=%zz", "a=%25zz"},
        {"a=100%", "a=100%25"},
        {"a=b=c", "a=b%3Dc"},
    }));
    INFO(bodies.first << " and " << bodies.second);
    CHECK(hash_pairs(bodies.first) == hash_pairs(bodies.second));
    CHECK(hash_pairs(bodies.first).has_value());
}

TEST_CASE("field names, values, order and count affect the digest of a URL-encoded form") {
    using Pair = std::pair<std::string_view, std::string_view>;
    const auto bodies = GENERATE(values<Pair>({
        {"a=1&b=2", "b=2&a=1"},
        {"a=1", "a=1&a=1"},
        {"a=1&b=2", "a=1%26b=2"},
        {"a=1", "A=1"},
        {"a=1", "a=1+"},
        {"a=+", "a=%2B"},
        {"ab=c", "a=bc"},
        {"a=%00", "a="},
        {"", "a="},
    }));
    INFO(bodies.first << " and " << bodies.second);
    CHECK(hash_pairs(bodies.first) != hash_pairs(bodies.second));
}

TEST_CASE("a form's media type is case-insensitive and its charset is ignored") {
    CHECK(form_digest("Application/X-WWW-Form-URLencoded; charset=UTF-8", "a=1") == hash_pairs("a=1"));
    CHECK_FALSE(form_digest("application/json", "a=1"));
    CHECK_FALSE(form_digest("", "a=1"));
    CHECK_FALSE(form_digest("multipart/form-data", "--b--"));
    CHECK_FALSE(form_digest("multipart/mixed; boundary=b", "--b--"));
}

TEST_CASE("the boundary does not affect the digest of a multipart form") {
    const auto body = crlf(two_fields);
    const auto expected = form_digest(multipart("b"), body);
    REQUIRE(expected);
    CHECK(form_digest(multipart("----WebKitFormBoundaryAbC"),
                      replace_all(body, "--b", "------WebKitFormBoundaryAbC")) == expected);
    CHECK(form_digest(multipart("\"with space: 'x'\""), replace_all(body, "--b", "--with space: 'x'")) == expected);
    CHECK(form_digest("Multipart/Form-Data;BOUNDARY=b; charset=utf-8", body) == expected);
}

TEST_CASE("preamble, epilogue, padding and header case do not affect a multipart digest") {
    const auto expected = hash_parts(two_fields);
    REQUIRE(expected);
    CHECK(hash_parts("This is a multipart message.\n" + two_fields) == expected);
    CHECK(hash_parts(two_fields + "epilogue") == expected);
    CHECK(hash_parts(two_fields.substr(0, two_fields.size() - 1)) == expected);
    CHECK(hash_parts(replace_all(two_fields, "--b\n", "--b \t\n")) == expected);
    CHECK(hash_parts(replace_all(two_fields, "Content-Disposition: form-data; name=\"amount\"",
                                 "content-disposition:FORM-DATA;name=amount")) == expected);
}

TEST_CASE("fields, file names and part headers affect a multipart digest") {
    const std::string file =
        "--b\nContent-Disposition: form-data; name=\"f\"; filename=\"a.txt\"\nContent-Type: "
        "text/plain\n\nhello\n--b--\n";
    const auto expected = hash_parts(file);
    REQUIRE(expected);
    CHECK(hash_parts(replace_all(file, "hello", "hello ")) != expected);
    CHECK(hash_parts(replace_all(file, "a.txt", "b.txt")) != expected);
    CHECK(hash_parts(replace_all(file, "; filename=\"a.txt\"", "")) != expected);
    CHECK(hash_parts(replace_all(file, "text/plain", "text/html")) != expected);
    CHECK(hash_parts(replace_all(file, "Content-Type: text/plain\n", "")) != expected);
    CHECK(hash_parts(replace_all(file, "Content-Type: text/plain\n",
                                 "Content-Type: text/plain\nContent-Transfer-Encoding: base64\n")) != expected);
    CHECK(hash_parts(field("a", "1") + field("b", "2") + "--b--") !=
          hash_parts(field("b", "2") + field("a", "1") + "--b--"));
    CHECK(hash_parts(field("a", "1") + "--b--") != hash_parts(field("a", "1") + field("a", "1") + "--b--"));
    CHECK(hash_parts(field("ab", "c") + "--b--") != hash_parts(field("a", "bc") + "--b--"));
    CHECK(hash_parts(field("a", "1") + "--b--") != hash_pairs("a=1"));
}

TEST_CASE("backslash and percent escapes of a quote in a field name are equivalent") {
    const auto expected = hash_parts(field("a\\\"b", "1") + "--b--");
    REQUIRE(expected);
    CHECK(hash_parts(field("a%22b", "1") + "--b--") == expected);
    CHECK(hash_parts(field("a%20b", "1") + "--b--") != hash_parts(field("a b", "1") + "--b--"));
    CHECK(form_values(multipart("b"), crlf(field("a%22b", "1") + "--b--"), "a\"b") == Values{"1"});
}

TEST_CASE("a multipart form part may contain any bytes except the boundary delimiter") {
    const std::string body =
        "--b\r\nContent-Disposition: form-data; name=\"f\"\r\n\r\n"
        "\r\n--a\r\n--\r\n-b\r--b\n--b" +
        std::string(1, '\0') + "\r\n\r\n--b--\r\n";
    const auto values = form_values(multipart("b"), body, "f").value();
    REQUIRE(values.size() == 1);
    CHECK(values.front() == std::string("\r\n--a\r\n--\r\n-b\r--b\n--b") + std::string(1, '\0') + "\r\n");
    CHECK(form_values(multipart("b"), "--b\r\nContent-Disposition: form-data; name=\"f\"\r\n\r\n\r\n--b--", "f") ==
          Values{""});
}

TEST_CASE("an empty form is valid") {
    CHECK(hash_parts("--b--"));
    CHECK(hash_parts("--b--\n"));
    CHECK(hash_pairs(""));
}

TEST_CASE("a malformed multipart body has no digest and no fields") {
    const auto body = GENERATE_COPY(values<std::string>({
        "",
        "no delimiter at all",
        field("a", "1"),                                             // missing closing delimiter
        field("a", "1") + "--b-",                                    // truncated closing delimiter
        field("a", "1") + "--b--x",                                  // text after the closing delimiter
        field("a", "1") + "--bc\n" + field("a", "2") + "--b--",      // text after a delimiter
        "--b\nContent-Disposition: form-data; name=\"a\"\n\n--b--",  // no line end before the delimiter
        "--b\nContent-Disposition: form-data; name=\"a\"\n",         // no empty line
        "--b\n\n1\n--b--",                                           // no Content-Disposition
        "--b\nContent-Type: text/plain\n\n1\n--b--",
        "--b\nContent-Disposition: form-data\n\n1\n--b--",  // no name
        "--b\nContent-Disposition: attachment; name=\"a\"\n\n1\n--b--",
        "--b\nContent-Disposition: form-data; name=\"a\"; name=\"b\"\n\n1\n--b--",
        "--b\nContent-Disposition: form-data; name=\"a\nContent-Type: x/y\n\n1\n--b--",
        "--b\nContent-Disposition: form-data; name=\"a\"\nContent-Disposition: form-data; name=\"b\"\n\n1\n--b--",
        "--b\nContent-Disposition: form-data;\n name=\"a\"\n\n1\n--b--",  // folded header
        "--b\nContent-Disposition : form-data; name=\"a\"\n\n1\n--b--",
        "--b\nno field line\nContent-Disposition: form-data; name=\"a\"\n\n1\n--b--",
    }));
    INFO(body);
    CHECK_FALSE(hash_parts(body));
    CHECK_FALSE(form_values(multipart("b"), crlf(body), "a"));
}

TEST_CASE("a part that exceeds the header or parameter limits is rejected") {
    const std::string disposition = "--b\nContent-Disposition: form-data; name=\"a\"";
    const auto hash_with = [&](std::string extra) { return hash_parts(disposition + extra + "\n\n1\n--b--"); };
    const auto repeat = [](const std::string& text, int count) {
        std::string result;
        for (int i = 0; i < count; ++i) result += replace_all(text, "#", std::to_string(i));
        return result;
    };
    CHECK(hash_with(repeat("; p#=1", 20)));
    CHECK(hash_with(repeat("\nX-#: 1", 20)));
    CHECK(hash_with("\nX: " + std::string(8000, 'x')));
    CHECK_FALSE(hash_with(repeat("; p#=1", 1000)));
    CHECK_FALSE(hash_with(repeat("\nX-#: 1", 1000)));
    CHECK_FALSE(hash_with("\nX: " + std::string(20000, 'x')));
}

TEST_CASE("a multipart body with bare LF line endings is rejected") {
    CHECK_FALSE(form_digest(multipart("b"), two_fields));
}

TEST_CASE("a boundary that violates RFC 2046 is rejected") {
    const auto body = crlf(two_fields);
    const std::string longest(70, 'x');
    CHECK(form_digest(multipart(longest), replace_all(body, "--b", "--" + longest)));
    const auto boundary = GENERATE_COPY(
        values<std::string>({"\"\"", "\"b \"", std::string(71, 'x'), "\"a\\\"b\"", "b; boundary=c", "\"b"}));
    INFO(boundary);
    CHECK_FALSE(form_digest(multipart(boundary), replace_all(body, "--b", "--" + boundary)));
    CHECK_FALSE(form_digest(multipart(boundary), body));
}

TEST_CASE("form fields and query parameters are looked up by their decoded name") {
    CHECK(form_values(urlencoded, "x=1&Client%54oken=a+b%2B&y", "ClientToken") == Values{"a b+"});
    CHECK(form_values(urlencoded, "x=1", "ClientToken")->empty());
    CHECK(form_values(urlencoded, "clienttoken=1", "ClientToken")->empty());
    CHECK(form_values(urlencoded, "ClientToken", "ClientToken") == Values{""});
    CHECK(form_values(multipart("b"), crlf(two_fields), "currency") == Values{"EUR"});
    CHECK_FALSE(form_values("application/json", "ClientToken=1", "ClientToken"));
    CHECK(query_values("a=1&ClientToken=x%2Fy", "ClientToken") == Values{"x/y"});
    CHECK(query_values("", "ClientToken").empty());
}

TEST_CASE("form lookup limits the number and size of returned values") {
    std::string body;
    for (int i = 0; i < 1000; ++i) body += "k=v&";
    CHECK(form_values(urlencoded, body, "k")->size() == max_form_values);
    CHECK(
        form_values(multipart("b"), crlf(field("k", "1") + field("k", "1") + field("k", "2") + "--b--"), "k")->size() ==
        max_form_values);
    CHECK(form_values(urlencoded, "k=" + std::string((1 << 20) - 2, 'v'), "k")->front().size() == max_form_value_bytes);
}

TEST_CASE("adversarial multipart bodies are parsed in linear time") {
    // A quadratic reader would exceed the runner's timeout with these eight megabytes.
    constexpr std::size_t bytes = 8U << 20;
    std::string near_delimiters = crlf("--b\nContent-Disposition: form-data; name=\"f\"\n\n");
    while (near_delimiters.size() < bytes) near_delimiters += "\r\n-\r\n--\r\n--x\r";
    CHECK(form_digest(multipart("b"), near_delimiters + "\r\n--b--"));
    CHECK_FALSE(form_digest(multipart("b"), near_delimiters));
    CHECK(form_digest(multipart("b"), crlf("--b\nContent-Disposition: form-data; name=\"f\"\n\n") +
                                          std::string(bytes, '\r') + "\r\n--b--"));
}

TEST_CASE("a form that exceeds the pair, part or size limit is rejected") {
    const auto repeat = [](std::string_view text, std::size_t count) {
        std::string result;
        for (; count > 0; --count) result += text;
        return result;
    };
    CHECK(hash_pairs(repeat("a&", 9'999)));
    CHECK_FALSE(hash_pairs(repeat("a&", 10'001)));
    CHECK_FALSE(hash_pairs(repeat("&", 10'001)));
    CHECK(hash_pairs("a=" + std::string((1U << 20) - 2, 'x')));
    CHECK_FALSE(hash_pairs("a=" + std::string(1U << 20, 'x')));
    CHECK(form_values("application/x-www-form-urlencoded", "k=1&" + repeat("&", 10'001), "k") == Values{"1"});

    const auto part = crlf("--b\nContent-Disposition: form-data; name=\"f\"\n\nx\n");
    CHECK(form_digest(multipart("b"), repeat(part, 1'000) + "--b--"));
    CHECK_FALSE(form_digest(multipart("b"), repeat(part, 1'001) + "--b--"));
}

namespace {

using Form = std::vector<std::pair<std::string, std::string>>;

/// Generates a form with unique names and arbitrary byte values, biased towards special characters.
Form random_form(std::mt19937& random) {
    constexpr std::string_view special = "&=%+ \"\\\r\n-;b";
    const auto text = [&](std::size_t max_length) {
        std::string bytes;
        for (auto remaining = random() % (max_length + 1); remaining > 0; --remaining) {
            bytes += random() % 2 == 0 ? special[random() % special.size()] : static_cast<char>(random() % 256);
        }
        return bytes;
    };
    Form form(1 + random() % 4);
    for (std::size_t i = 0; i < form.size(); ++i) form[i] = {std::to_string(i) + text(6), text(20)};
    return form;
}

/// URL-encodes `form`, choosing randomly between equivalent encodings of each byte.
std::string encode_urlencoded(const Form& form, std::mt19937& random) {
    constexpr std::string_view upper = "0123456789ABCDEF";
    constexpr std::string_view lower = "0123456789abcdef";
    std::string body;
    const auto encode = [&](const std::string& text) {
        for (const char c : text) {
            const auto byte = static_cast<unsigned char>(c);
            const auto digits = random() % 2 == 0 ? upper : lower;
            if (std::isalnum(byte) != 0 && random() % 3 != 0) {
                body += c;
            } else if (c == ' ' && random() % 2 == 0) {
                body += '+';
            } else {
                body.append({'%', digits[byte >> 4U], digits[byte & 15U]});
            }
        }
    };
    for (const auto& [name, value] : form) {
        body.append(random() % 4 == 0 ? "&" : "");
        encode(name);
        body += '=';
        encode(value);
        body += '&';
    }
    return body;
}

std::string encode_multipart(const Form& form, const std::string& boundary, std::mt19937& random) {
    std::string body = random() % 2 == 0 ? "" : "a preamble\r\n";
    for (const auto& [name, value] : form) {
        auto quoted = replace_all(replace_all(name, "\r", "%0D"), "\n", "%0A");
        quoted = replace_all(quoted, "\\", "\\\\");
        quoted = replace_all(quoted, "\"", random() % 2 == 0 ? "%22" : "\\\"");
        body.append("--").append(boundary).append("\r\nContent-Disposition: form-data; name=\"");
        body.append(quoted).append("\"\r\n\r\n").append(value).append("\r\n");
    }
    return body.append("--").append(boundary).append("--\r\n");
}

}  // namespace

TEST_CASE("the digest of a random URL-encoded form depends on its values but not its escaping") {
    std::mt19937 random(20261203);
    for (int i = 0; i < 2000; ++i) {
        auto form = random_form(random);
        const auto body = encode_urlencoded(form, random);
        INFO(body);
        const auto digest = hash_pairs(body);
        REQUIRE(digest);
        REQUIRE(hash_pairs(encode_urlencoded(form, random)) == digest);
        REQUIRE(form_values(urlencoded, body, form.back().first)->back() == form.back().second);
        form[random() % form.size()].second += 'x';
        REQUIRE(hash_pairs(encode_urlencoded(form, random)) != digest);
    }
}

TEST_CASE("the digest of a random multipart form depends on its values but not its boundary") {
    std::mt19937 random(20261204);
    for (int i = 0; i < 2000; ++i) {
        auto form = random_form(random);
        for (auto& [name, value] : form) {
            // Remove characters that cannot be represented in a quoted name. Real clients drop or replace them.
            name.erase(std::remove_if(name.begin(), name.end(),
                                      [](char c) {
                                          const auto byte = static_cast<unsigned char>(c);
                                          return (byte < 0x20 && c != '\r' && c != '\n') || byte == 0x7F || c == '%';
                                      }),
                       name.end());
        }
        const std::string boundary = "----boundary" + std::to_string(random());
        const std::string other_boundary = "'" + std::to_string(random()) + "'";
        const auto digest = form_digest(multipart(boundary), encode_multipart(form, boundary, random));
        REQUIRE(digest);
        const auto reencoded = encode_multipart(form, other_boundary, random);
        INFO(reencoded);
        REQUIRE(form_digest(multipart(other_boundary), reencoded) == digest);
        REQUIRE(form_values(multipart(other_boundary), reencoded, form.back().first)->back() == form.back().second);
        form[random() % form.size()].second += 'x';
        REQUIRE(form_digest(multipart(boundary), encode_multipart(form, boundary, random)) != digest);
    }
}

}  // namespace form_form_test
