// Tests for canonical JSON hashing: equality, ignored values and worst-case input.

#include "base/json/canonical_hash.hpp"

#include <boost/json.hpp>
#include <set>

#include "base/json/document.hpp"
#include "support/catch.hpp"
#include "support/json_digest.hpp"

namespace json_canonical_hash_test {

using namespace oncegate::base;

namespace {

using Pointers = std::vector<std::string>;

Digest digest(std::string_view text, const Pointers& ignore = {}) {
    const auto result = json_digest(text, ignore);
    CAPTURE(text);
    REQUIRE(result);
    return *result;
}

bool same_digest(std::string_view a, std::string_view b, const Pointers& ignore = {}) {
    return digest(a, ignore) == digest(b, ignore);
}

}  // namespace

TEST_CASE("white space, member order, escapes and number notation do not affect the JSON digest") {
    CHECK(same_digest(R"({"a":1,"b":2})", R"({ "b":2, "a":1.0 })"));
    CHECK(same_digest(R"({"a":{"x":[1,2],"y":null},"b":"c"})",
                      "{\"b\":\"c\",\n\t\"a\":{\"y\":null,\r\n\"x\":[ 1, 2 ]}}"));
    CHECK(same_digest(R"(["\u0061\/\u00e9\uD83D\ude00"])", "[\"a/\xC3\xA9\xF0\x9F\x98\x80\"]"));
    CHECK(same_digest(R"({"\u0061":1})", R"({"a":1})"));
    CHECK(same_digest(R"(["\n"])", R"(["\u000A"])"));
    CHECK(same_digest("[1.0,1,1e0,100e-2]", "[1,1,1,1]"));
    CHECK(same_digest("[-0,0e5]", "[0,0]"));
    CHECK(same_digest(" 1 ", "1"));
}

TEST_CASE("different JSON values have different digests") {
    const std::vector<std::string> values{"null",
                                          "true",
                                          "false",
                                          "0",
                                          "1",
                                          "-1",
                                          "10",
                                          "0.1",
                                          "\"\"",
                                          "\"0\"",
                                          "\"1\"",
                                          "\"null\"",
                                          "\"true\"",
                                          "[]",
                                          "{}",
                                          "[[]]",
                                          "[{}]",
                                          "{\"\":[]}",
                                          "{\"\":{}}",
                                          "{\"\":null}",
                                          "[null]",
                                          "[null,null]",
                                          "[[],[]]",
                                          "[[[]]]",
                                          "[1,2]",
                                          "[2,1]",
                                          "[12]",
                                          "[[1],2]",
                                          "[1,[2]]",
                                          "[[1,2]]",
                                          "[\"1,2\"]",
                                          "[\"1\",\"2\"]",
                                          "[\"12\"]",
                                          "[\"\",\"12\"]",
                                          "{\"a\":1}",
                                          "{\"a\":2}",
                                          "{\"b\":1}",
                                          "{\"a\":\"1\"}",
                                          "{\"A\":1}",
                                          "{\"a\":null}",
                                          "{\"a\":1,\"b\":null}",
                                          "{\"a\":1,\"b\":2}",
                                          "{\"a\":2,\"b\":1}",
                                          "{\"a\":{\"b\":1}}",
                                          "{\"a\":[\"b\",1]}",
                                          "[\"a\",1]",
                                          "[{\"a\":1},{\"b\":2}]",
                                          "[{\"a\":1,\"b\":2}]",
                                          "\"a\"",
                                          "\"A\"",
                                          "\"\\u00e9\"",
                                          "\"e\\u0301\"",  // Unicode normalization is not applied.
                                          "\"\\u0000\"",
                                          "\" \"",
                                          "\"]\"",
                                          "\"}\"",
                                          "9007199254740993",
                                          "9007199254740992",
                                          "9007199254740992.5",
                                          "1e400",
                                          "1e-400"};
    std::set<Digest> seen;
    for (const auto& value : values) {
        CAPTURE(value);
        CHECK(seen.insert(digest(value)).second);
    }
}

TEST_CASE("moving characters between adjacent strings changes the JSON digest") {
    CHECK_FALSE(same_digest(R"(["a","b"])", R"(["a\",\"b"])"));
    CHECK_FALSE(same_digest(R"({"a":"b","c":"d"})", R"({"a":"b\",\"c\":\"d"})"));
    CHECK_FALSE(same_digest(R"(["a","b"])", R"(["a\"b"])"));
    CHECK_FALSE(same_digest(R"({"a":"b","c":[]})", R"({"a":"b\"c","":[]})"));
    // Each string is hashed with a length prefix. The second array's string is "x" plus the 256 bytes that encode the
    // two filler strings. If the prefix were one byte, the length 257 would wrap to 1 and the digests would be equal.
    const std::string filler(126, 'y');
    CHECK_FALSE(
        same_digest("[\"x\",\"" + filler + "\",\"" + filler + "\"]", "[\"x\\\"~" + filler + "\\\"~" + filler + "\"]"));
    // These strings resemble the length prefixes and type tags of the canonical encoding.
    CHECK_FALSE(same_digest(R"(["\u0001","\u0001\u0001"])", R"(["\u0001\u0001","\u0001"])"));
    std::set<Digest> seen;
    for (std::size_t length = 0; length < 300; ++length) {
        CHECK(seen.insert(digest("[\"" + std::string(length, '"' + 1) + "\"]")).second);
        CHECK(seen.insert(digest("[\"" + std::string(length, '"' + 1) + "\",\"\"]")).second);
    }
}

TEST_CASE("the example in RFC 8785 section 3.2.2 matches its canonical form except for one rounded number") {
    const std::string input = R"({
      "numbers": [333333333.33333329, 1E30, 4.50, 2e-3, 0.000000000000000000000000001],
      "string": "\u20ac$\u000F\u000aA'\u0042\u0022\u005c\\\"\/",
      "literals": [null, true, false]
    })";
    const std::string canonical =
        "{\"literals\":[null,true,false],\"numbers\":[333333333.3333333,1e+30,4.5,0.002,1e-27],"
        "\"string\":\"\xE2\x82\xAC$\\u000f\\nA'B\\\"\\\\\\\\\\\"/\"}";
    CHECK_FALSE(same_digest(input, canonical));
    CHECK(same_digest(input, canonical, {"/numbers/0"}));
}

TEST_CASE("the example in RFC 8785 section 3.2.3 has the same digest after sorting") {
    const std::string input = R"({
      "\u20ac": "Euro Sign", "\r": "Carriage Return", "\ufb33": "Hebrew Letter Dalet With Dagesh", "1": "One",
      "\ud83d\ude00": "Emoji: Grinning Face", "\u0080": "Control", "\u00f6": "Latin Small Letter O With Diaeresis"
    })";
    // RFC 8785 sorts by UTF-16 code units, so the emoji precedes the Hebrew letter.
    const std::string canonical =
        "{\"\\r\":\"Carriage Return\",\"1\":\"One\",\"\xC2\x80\":\"Control\","
        "\"\xC3\xB6\":\"Latin Small Letter O With Diaeresis\",\"\xE2\x82\xAC\":\"Euro Sign\","
        "\"\xF0\x9F\x98\x80\":\"Emoji: Grinning Face\",\"\xEF\xAC\xB3\":\"Hebrew Letter Dalet With Dagesh\"}";
    CHECK(same_digest(input, canonical));
}

TEST_CASE("an ignored object member is treated as absent") {
    const Pointers ignore{"/metadata/sent_at"};
    CHECK(
        same_digest(R"({"a":1,"metadata":{"sent_at":"10:00"}})", R"({"a":1,"metadata":{"sent_at":"10:01"}})", ignore));
    CHECK(same_digest(R"({"a":1,"metadata":{"sent_at":"10:00"}})", R"({"a":1,"metadata":{}})", ignore));
    CHECK(same_digest(R"({"metadata":{"sent_at":{"deep":[1,2]},"x":1}})", R"({"metadata":{"x":1}})", ignore));
    CHECK(digest(R"({"metadata":{"sent_at":1,"x":1}})", ignore) == digest(R"({"metadata":{"x":1}})"));
    CHECK_FALSE(same_digest(R"({"a":1,"metadata":{"sent_at":1}})", R"({"a":2,"metadata":{"sent_at":1}})", ignore));
    CHECK_FALSE(same_digest(R"({"metadata":{"sent_at":1}})", R"({})", ignore));
    CHECK_FALSE(same_digest(R"({"sent_at":1})", R"({"sent_at":2})", ignore));
    CHECK_FALSE(same_digest(R"({"metadata":[1]})", R"({"metadata":[2]})", ignore));
    CHECK(same_digest(R"({"a/b":1,"m~n":2,"c":3})", R"({"a/b":4,"m~n":5,"c":3})", {"/a~1b", "/m~0n"}));
    CHECK(same_digest(R"({"":1,"\u00e9":2})", "{\"\":2,\"\xC3\xA9\":3}", {"/", "/\xC3\xA9"}));
}

TEST_CASE("an ignored array element still counts towards the array length") {
    CHECK(same_digest("[1,2,3]", "[1,{},3]", {"/1"}));
    CHECK_FALSE(same_digest("[1,2,3]", "[1,3]", {"/1"}));
    CHECK_FALSE(same_digest("[1,2]", "[1]", {"/1"}));
    CHECK_FALSE(digest("[1,null,3]", {"/1"}) == digest("[1,null,3]"));
    CHECK(same_digest(R"([{"id":1,"t":2},{"id":1,"t":2}])", R"([{"id":1},{"id":1,"t":2}])", {"/0/t"}));
    CHECK_FALSE(same_digest(R"([{"id":1,"t":2},{"id":1,"t":2}])", R"([{"id":1,"t":2},{"id":1}])", {"/0/t"}));
}

TEST_CASE("JSON pointers that are excluded from a digest may overlap and may be listed in any order") {
    const std::string text = R"({"a":{"b":1,"c":2},"d":3})";
    CHECK(digest(text, {"/a/b", "/a"}) == digest(R"({"d":3})"));
    CHECK(digest(text, {"/a", "/a/b", "/a"}) == digest(R"({"d":3})"));
    CHECK(digest(text, {"/d", "/a/c"}) == digest(text, {"/a/c", "/d"}));
}

TEST_CASE("a JSON value has the same digest nested or standalone, unless an ignore rule applies to it") {
    const auto document = JsonDocument::read(R"({"a":{"b":[1.0,{"x":null,"y":2}]},"n":null})");
    REQUIRE(document);
    const JsonDigest unfiltered(*document, {});
    CHECK(unfiltered.at("/a/b") == json_digest(R"([1,{"y":2,"x":null}])"));
    CHECK(unfiltered.at("/n") == json_digest("null"));
    CHECK_FALSE(unfiltered.at("/m"));
    const JsonDigest filtered(*document, {"/a/b/1"});
    CHECK_FALSE(filtered.at("/a/b/1"));
    CHECK_FALSE(filtered.at("/a/b/1/y"));
    CHECK(filtered.at("/a/b/0") == json_digest("1"));
    CHECK(filtered.at("/a/b") != unfiltered.at("/a/b"));
    CHECK_FALSE(JsonDigest(*document, {""}).at(""));
}

TEST_CASE("digest equality agrees with Boost.JSON for simple values") {
    const std::vector<std::string> texts{"0",
                                         "1",
                                         "-1",
                                         "12",
                                         "21",
                                         "1024",
                                         "\"\"",
                                         "\"a\"",
                                         "\"\\u0061\"",
                                         "\"b\"",
                                         "\"ab\"",
                                         "\"\\n\"",
                                         "\"\\\\n\"",
                                         "[1,2]",
                                         "[2,1]",
                                         "[ 1 , 2 ]",
                                         "{\"a\":1}",
                                         "{\"a\" : 1}",
                                         "{\"a\":1,\"b\":2}",
                                         "{\"b\":2,\"a\":1}",
                                         "true",
                                         "null",
                                         "[]",
                                         "{}"};
    for (const auto& a : texts) {
        for (const auto& b : texts) {
            CAPTURE(a, b);
            CHECK(same_digest(a, b) == (boost::json::parse(a) == boost::json::parse(b)));
        }
    }
}

// The following tests would time out with a quadratic algorithm or overflow the stack with unbounded recursion.
TEST_CASE("worst-case documents of the maximum size are hashed or rejected") {
    const auto fill_to_limit = [](std::string text, const std::string& filler, const std::string& end) {
        while (text.size() + filler.size() + end.size() <= max_json_bytes) text += filler;
        return text + end;
    };
    CHECK(json_digest(fill_to_limit("1", "1", "")));
    CHECK(json_digest(fill_to_limit("1e", "9", "")));
    CHECK(json_digest(fill_to_limit("0.", "0", "1")));
    CHECK(json_digest(fill_to_limit("[1", ",1", "]")));
    CHECK(json_digest(fill_to_limit("[[]", ",[]", "]")));
    CHECK(json_digest(fill_to_limit("[{}", ",{}", "]")));
    CHECK(json_digest(fill_to_limit("\"", "\\u0041", "\"")));
    CHECK(json_digest(fill_to_limit(std::string(100, '[') + "1", ",[[[[1]]]]", std::string(100, ']'))));
    CHECK_FALSE(json_digest(fill_to_limit("[", "[", "")));
    CHECK_FALSE(json_digest(fill_to_limit("", "{\"a\":", "")));
    CHECK_FALSE(json_digest(fill_to_limit("\"", "\\", "")));
    CHECK(json_digest(fill_to_limit("", " ", "1")));
}

TEST_CASE("very large objects are sorted and checked for duplicate names") {
    const auto object = [](int first, int step, const std::string& prefix, const std::string& last) {
        std::string text = "{";
        int number = first;
        for (int i = 0; i < 60000; ++i, number = (number + step) % 60000) {
            text.append("\"").append(prefix).append(std::to_string(number)).append("\":1,");
        }
        return text.append(last).append("}");
    };
    CHECK(same_digest(object(0, 1, "aaaa", "\"\":0"), object(7, 7919, "aaaa", "\"\":0")));
    CHECK_FALSE(json_digest(object(0, 7919, "aaaa", "\"aaaa59999\":1")));
    CHECK_FALSE(same_digest(object(0, 1, "aaaa", "\"\":0"), object(0, 1, "aaab", "\"\":0")));

    std::string large_object = "{";
    for (int i = 0; i < 100000; ++i) {
        constexpr std::string_view letters = "abcdefghijklmnopqrstuvwxyz0123456789";
        std::string name;
        for (int rest = i, digit = 0; digit < 4; ++digit, rest /= 36)
            name += letters[static_cast<std::size_t>(rest % 36)];
        large_object.append("\"").append(name).append("\":0,");
    }
    CHECK(json_digest(large_object + "\"last\":0}"));
}

TEST_CASE("many elements of a large JSON array can be excluded from the digest") {
    std::string text = "[0";
    for (int i = 1; i < 20000; ++i) text.append(",").append(std::to_string(i));
    Pointers ignore;
    for (int i = 0; i < 200; ++i) ignore.push_back("/" + std::to_string(i * 100));
    CHECK(json_digest(text + "]", ignore));
    CHECK_FALSE(digest(text + "]", ignore) == digest(text + "]"));
}

}  // namespace json_canonical_hash_test
