#include "base/text/encoding.hpp"

#include <boost/json/parse.hpp>
#include <utility>
#include <vector>

#include "support/catch.hpp"

namespace text_encoding_test {

using namespace oncegate::base;

TEST_CASE("base64 encodes and decodes the RFC 4648 test vectors") {
    const std::vector<std::pair<std::string, std::string>> vectors{// RFC 4648, section 10
                                                                   {"", ""},
                                                                   {"f", "Zg=="},
                                                                   {"fo", "Zm8="},
                                                                   {"foo", "Zm9v"},
                                                                   {"foob", "Zm9vYg=="},
                                                                   {"fooba", "Zm9vYmE="},
                                                                   {"foobar", "Zm9vYmFy"},
                                                                   {"\xFB\xEF\xFF", "++//"}};
    for (const auto& [bytes, text] : vectors) {
        CHECK(encode_base64(bytes) == text);
        CHECK(*decode_base64(text) == bytes);
    }
}

TEST_CASE("a shell argument is single-quoted, and a single quote is escaped outside the quotes") {
    struct Row {
        std::string_view text, quoted;
    };
    const auto row = GENERATE(values<Row>({
        {"", "''"},
        {"a b\nc", "'a b\nc'"},
        {R"($HOME `id` "*" \;)", R"('$HOME `id` "*" \;')"},
        {"it's", R"('it'\''s')"},
        {"a'; id; 'b", R"('a'\''; id; '\''b')"},
    }));
    CHECK(shell_quoted(row.text) == row.quoted);
}

TEST_CASE("append_quoted appends a JSON string to the existing text") {
    std::string out = "key:";
    append_quoted(out, R"(a "b" \c)");
    CHECK(out == R"(key:"a \"b\" \\c")");
    out.clear();
    append_quoted(out, "");
    CHECK(out == R"("")");
}

TEST_CASE("a JSON parser reads every byte from append_quoted as its Latin-1 code point") {
    for (int code = 0; code <= 0xFF; ++code) {
        CAPTURE(code);
        const std::string input(1, static_cast<char>(code));
        // RFC 3629, section 3.
        const auto utf8 =
            code < 0x80 ? input
                        : std::string{static_cast<char>(0xC0 | (code >> 6)), static_cast<char>(0x80 | (code & 0x3F))};
        std::string out;
        append_quoted(out, "a" + input + "b");
        const auto parsed = boost::json::parse(out);
        CHECK(std::string(parsed.as_string().data(), parsed.as_string().size()) == "a" + utf8 + "b");
    }
}

TEST_CASE("UTF-8 is valid only in the shortest form and within the range of Unicode") {
    for (const std::string text : {"", "\x7F", "\xC2\x80", "\xE0\xA0\x80", "\xED\x9F\xBF", "\xEE\x80\x80",
                                   "\xEF\xBF\xBF", "\xF0\x90\x80\x80", "\xF4\x8F\xBF\xBF"}) {
        CHECK(is_utf8(text));
        CHECK(is_utf8("a" + text + "z"));
    }
    for (const std::string text : {"\x80", "\xC1\xBF", "\xC2", "\xE0\x9F\xBF", "\xE2\x82", "\xED\xA0\x80",
                                   "\xF0\x8F\xBF\xBF", "\xF4\x90\x80\x80", "\xF5\x80\x80\x80", "\xFF"}) {
        CHECK_FALSE(is_utf8(text));
        CHECK_FALSE(is_utf8("\xC2\x80" + text + "z"));
    }
}

}  // namespace text_encoding_test
