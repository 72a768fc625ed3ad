// Structured Field parser tests (RFC 9651, section 4.2) that supplement the HTTP working group's test vectors. They
// cover error positions, limits, and error messages that must not echo the input.

#include <string>

#include "http/structured_field.hpp"
#include "support/catch.hpp"

namespace structured_field_test {

namespace sf = oncegate::http::sf;

namespace {

sf::Item parse_valid(std::string_view text) {
    const auto item = sf::parse_item(text);
    INFO(text);
    REQUIRE(item.has_value());
    return *item;
}

std::size_t failure_position(std::string_view text) {
    const auto item = sf::parse_item(text);
    INFO(text);
    REQUIRE(!item.has_value());
    CHECK(!item.error().reason.empty());
    return item.error().position;
}

}  // namespace

TEST_CASE("every Structured Field bare item type is parsed") {
    CHECK(parse_valid("42").value == sf::BareItem(std::int64_t{42}));
    CHECK(parse_valid("-999999999999999").value == sf::BareItem(std::int64_t{-999999999999999}));
    CHECK(parse_valid("4.2").value == sf::BareItem(sf::Decimal{4200}));
    CHECK(parse_valid("-0.125").value == sf::BareItem(sf::Decimal{-125}));
    CHECK(parse_valid("999999999999.999").value == sf::BareItem(sf::Decimal{999999999999999}));
    CHECK(parse_valid("\"abc\"").value == sf::BareItem(std::string("abc")));
    CHECK(parse_valid("*a/b:c").value == sf::BareItem(sf::Token{"*a/b:c"}));
    CHECK(parse_valid(":YWJj:").value == sf::BareItem(sf::Bytes{"abc"}));
    CHECK(parse_valid("::").value == sf::BareItem(sf::Bytes{""}));
    CHECK(parse_valid("?1").value == sf::BareItem(true));
    CHECK(parse_valid("?0").value == sf::BareItem(false));
    CHECK(parse_valid("@1659578233").value == sf::BareItem(sf::Date{1659578233}));
    CHECK(parse_valid("%\"f%c3%bc\"").value == sf::BareItem(sf::DisplayString{"f\xC3\xBC"}));
}

TEST_CASE("only a double quote and a backslash can be escaped in a String") {
    CHECK(parse_valid(R"("a\"b")").value == sf::BareItem(std::string("a\"b")));
    CHECK(parse_valid(R"("a\\b")").value == sf::BareItem(std::string("a\\b")));
    CHECK(failure_position(R"("a\nb")") == 3);
    CHECK(failure_position("\"a\\") == 3);
}

TEST_CASE("a String may contain only printable ASCII") {
    for (int byte = 0; byte < 256; ++byte) {
        if (byte == '"' || byte == '\\') continue;
        const auto text = std::string("\"a") + static_cast<char>(byte) + "b\"";
        INFO("byte " << byte);
        const bool printable = byte >= 0x20 && byte <= 0x7E;
        CHECK(sf::parse_item(text).has_value() == printable);
        if (!printable) CHECK(failure_position(text) == 2);
    }
}

TEST_CASE("spaces around an item are ignored but tabs are rejected") {
    CHECK(parse_valid("  \"a\"  ").value == sf::BareItem(std::string("a")));
    CHECK(failure_position("\t\"a\"") == 0);
    CHECK(failure_position("\"a\"\t") == 3);
    CHECK(failure_position(" \t1") == 1);
}

TEST_CASE("a parse error reports the byte offset at which parsing stopped") {
    struct Row {
        std::string_view text;
        std::size_t position;
        std::string_view section;
    };
    const auto row = GENERATE(values<Row>({
        {"", 0, "4.2.3.1"},
        {"   ", 3, "4.2.3.1"},
        {"'abc'", 0, "4.2.3.1"},
        {"(\"a\")", 0, "4.2.3.1"},
        {"\"abc", 4, "4.2.5"},
        {"abc\"", 3, "4.2"},
        {"\"a\" b", 4, "4.2"},
        {"\"a\"x", 3, "4.2"},
        {"\"a\", \"b\"", 3, "4.2"},
        {"8e03978e-40d5", 1, "4.2"},
        {"\"a\" ;p=1", 4, "4.2"},
        {"\"a\";P=1", 4, "4.2.3.3"},
        {"\"a\";", 4, "4.2.3.3"},
        {"\"a\";p=", 6, "4.2.3.1"},
        {"\"a\";p =1", 6, "4.2"},
        {"-", 1, "4.2.4"},
        {"1.", 2, "4.2.4"},
        {"1.2345", 5, "4.2.4"},
        {"1234567890123.1", 13, "4.2.4"},
        {"1234567890123456", 15, "4.2.4"},
        {"?2", 1, "4.2.8"},
        {"@1.5", 0, "4.2.9"},
        {":YWJj", 5, "4.2.7"},
        {":YW_j:", 3, "4.2.7"},
        {":A:", 2, "4.2.7"},
        {"%a", 1, "4.2.10"},
        {"%\"%C3\"", 2, "4.2.10"},
        {"%\"%ff\"", 5, "4.2.10"},
        {"%\"a", 3, "4.2.10"},
    }));
    INFO(row.text << " RFC 9651 section " << row.section);
    CHECK(failure_position(row.text) == row.position);
}

TEST_CASE("parameter order is preserved and the last value of a duplicate is used") {
    const auto item = parse_valid("\"a\";p=1;q;p=\"z\"; r=?0");
    CHECK(item.value == sf::BareItem(std::string("a")));
    REQUIRE(item.parameters.size() == 3);
    CHECK(item.parameters[0] == std::pair<std::string, sf::BareItem>("p", std::string("z")));
    CHECK(item.parameters[1] == std::pair<std::string, sf::BareItem>("q", true));
    CHECK(item.parameters[2] == std::pair<std::string, sf::BareItem>("r", false));
}

TEST_CASE("a Structured Field may have 256 parameters with 64-character names") {
    std::string text = "\"a\"";
    for (int i = 0; i < 256; ++i) {
        std::string name(64, 'x');
        name.replace(0, 4, std::to_string(1000 + i)).front() = 'p';
        text.append(";").append(name).append("=1");
    }
    CHECK(parse_valid(text).parameters.size() == 256);
}

TEST_CASE("a Structured Field String of 1024 characters is accepted") {
    const std::string long_key(1024, 'k');
    CHECK(parse_valid(std::string("\"").append(long_key).append("\"")).value == sf::BareItem(long_key));
}

TEST_CASE("a display string must be valid UTF-8") {
    const auto text = GENERATE(values<std::string_view>({
        "%\"%c0%80\"",        // overlong NUL
        "%\"%e0%80%80\"",     // overlong
        "%\"%ed%a0%80\"",     // surrogate
        "%\"%f4%90%80%80\"",  // beyond U+10FFFF
        "%\"%f5%80%80%80\"",  // invalid lead byte
        "%\"%e2%82\"",        // truncated sequence
        "%\"%80\"",           // continuation byte without a lead byte
    }));
    INFO(text);
    CHECK(!sf::parse_item(text).has_value());
}

TEST_CASE("a parse error never contains the input") {
    const auto item = sf::parse_item("secret-key-material!\x01");
    REQUIRE(!item.has_value());
    CHECK(item.error().reason.find("secret") == std::string::npos);
}

TEST_CASE("thousands of duplicate Structured Field parameters keep their first position and last value") {
    std::string text = "\"a\"";
    for (int round = 0; round < 2; ++round) {
        for (int i = 0; i < 8000; ++i)
            text.append(";p").append(std::to_string(i)).append("=").append(std::to_string(i + round));
    }
    const auto item = parse_valid(text);
    REQUIRE(item.parameters.size() == 8000);
    CHECK(item.parameters[7999] == std::pair<std::string, sf::BareItem>("p7999", std::int64_t{8000}));
}

}  // namespace structured_field_test
