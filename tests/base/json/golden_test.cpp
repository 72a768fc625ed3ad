// Records store these digests. If one changes, retries of requests recorded by an earlier version are rejected.

#include <string>
#include <utility>
#include <vector>

#include "base/json/document.hpp"
#include "support/catch.hpp"
#include "support/json_digest.hpp"

namespace json_golden_test {

using namespace oncegate::base;

TEST_CASE("JSON digests match the values that earlier versions stored") {
    const std::vector<std::pair<std::string, std::string>> cases{
        {"null", "1b16b1df538ba12d"},
        {"[true,false,null,{},[],\"\"]", "655cdb385c97b56d"},
        {R"( {"b":[1,{"d":2,"c":3}],"a":"x"} )", "f1693413bd133451"},
        {"[0,-0,0.0,-0e7,1,-1,10,1.50,15e-1,0.001]", "322a0cdb7e1eeae2"},
        {"[9223372036854775808,-9223372036854775809,18446744073709551616]", "d77aaa9e8ac00f21"},
        {"[1e308,1e309,1e-400]", "782606d4eeaba5a2"},
        {"[1e2147483647,1e2147483648,0.01e-2147483647]", "3a1946665ce1db03"},
        {"-12.5E+999999999999999999999", "1da0f8767e9e3e04"},
        {R"({"1e99999999999":1e-99999999999,"\"":"\\","\u1e99":["1e99999999999",0e99999999999]})", "396a39138b0bc49b"},
        {"1e" + std::string(5000, '9'), "6bca8718eee904c5"},
        {std::string(5000, '7') + "." + std::string(5000, '3'), "ee165a21b27e41b5"},
        {"0." + std::string(5000, '0') + "1", "fbcc0a242a7e3833"},
        {R"("\b\f\n\r\t\/\\\"\u0000\u00e9\uFFFF")", "25fb673aae11e135"},
        {R"(["\ud83d\ude00","\uDBFF\uDFFF","\ud800\udc00"])", "246cf53e2758b41f"},
        {"\"\x7F\xC3\xA9\xF0\x9F\x98\x80\"", "687b134aa1a9ab26"},
        {"\"" + std::string(9000, 'a') + "\\n" + std::string(9000, 'b') + "\"", "6da5d132e1ecdf31"},
        {std::string(128, '[') + std::string(128, ']'), "dbaec29ce2fb52a1"},
        {"1" + std::string((1U << 20) - 1, ' '), "c920530af874eb3b"},
    };
    for (const auto& [text, expected] : cases) {
        INFO(text.substr(0, 80));
        const auto digest = json_digest(text);
        REQUIRE(digest.has_value());
        CHECK(to_hex(*digest, 16) == expected);
    }
}

TEST_CASE("bodies that earlier versions compared as bytes have no JSON digest") {
    const std::vector<std::string> cases{
        std::string(129, '[') + std::string(129, ']'),
        "1" + std::string(1U << 20, ' '),
        R"({"a":1,"a":1})",
        R"([{"a":1,"\u0061":2}])",
        R"("\ud83d")",
        R"("\ude00\ud83d")",
        R"(["\ud83d\u0041","enough text for the fast path"])",
        "\"\xED\xA0\x80\"",
        "\"\xC0\x80\"",
        "\xEF\xBB\xBF{}",
        "[1e99999999999,]",
        "1e99999999999.5",
        "[-01]",
        "[1.]",
        "{} x",
        "",
    };
    for (const auto& text : cases) {
        INFO(text.substr(0, 80));
        CHECK_FALSE(json_digest(text).has_value());
    }
}

}  // namespace json_golden_test
