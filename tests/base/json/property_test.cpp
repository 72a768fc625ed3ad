// Property tests for JSON digests, with fixed random seeds. Each document is generated from a model value, so the
// expected result does not depend on the parser under test.

#include <boost/json.hpp>
#include <optional>
#include <random>

#include "base/json/document.hpp"
#include "support/catch.hpp"
#include "support/json_digest.hpp"
#include "support/json_equality.hpp"

namespace json_property_test {

using namespace oncegate::base;
using oncegate::test::roughly_equal;

namespace {

using Random = std::mt19937;

/// Returns a random integer in the inclusive range [min, max].
int random_int(Random& random, int min, int max) { return std::uniform_int_distribution<int>(min, max)(random); }
bool one_in(Random& random, int n) { return random_int(random, 1, n) == 1; }

/// A model of a JSON value. A number is stored as digits and an exponent, and a string as code points.
struct Value {
    enum class Kind { null, false_value, true_value, number, string, array, object };
    Kind kind = Kind::null;
    bool negative = false;
    std::string digits;  ///< without leading or trailing zeros; empty for the number zero
    int exponent = 0;    ///< power of ten of the last digit
    std::u32string text;
    std::vector<std::u32string> names;
    std::vector<Value> items;
};

std::u32string random_text(Random& random) {
    const std::u32string letters = U"ab\"\\/\b\n\r\t \u0001\u001f\u007f\u00e9\u20ac\ufffe\U0001F600\U0010FFFF{}[],:0";
    std::u32string out;
    for (int remaining = random_int(random, 0, one_in(random, 8) ? 40 : 4); remaining > 0; --remaining)
        out.push_back(letters[static_cast<std::size_t>(random_int(random, 0, static_cast<int>(letters.size()) - 1))]);
    return out;
}

std::string random_digits(Random& random) {
    std::string digits(1, static_cast<char>('0' + random_int(random, 1, 9)));
    const int extra_digits = random_int(random, 0, one_in(random, 10) ? 60 : 3);
    for (int i = 0; i < extra_digits; ++i) digits.push_back(static_cast<char>('0' + random_int(random, 0, 9)));
    while (digits.back() == '0') digits.pop_back();
    return digits;
}

Value random_value(Random& random, int depth) {
    Value value;
    value.kind = static_cast<Value::Kind>(random_int(random, 0, depth > 0 ? 6 : 4));
    if (value.kind == Value::Kind::number && !one_in(random, 8)) {
        value.negative = one_in(random, 2);
        value.digits = random_digits(random);
        value.exponent = random_int(random, -12, 12);
    }
    if (value.kind == Value::Kind::string) value.text = random_text(random);
    if (value.kind != Value::Kind::array && value.kind != Value::Kind::object) return value;
    for (int remaining = random_int(random, 0, 4); remaining > 0; --remaining) {
        const auto name = random_text(random);
        if (value.kind == Value::Kind::object) {
            if (std::find(value.names.begin(), value.names.end(), name) != value.names.end()) continue;
            value.names.push_back(name);
        }
        value.items.push_back(random_value(random, depth - 1));
    }
    return value;
}

std::string whitespace(Random& random) {
    std::string out;
    while (one_in(random, 4)) out.push_back(" \t\r\n"[random_int(random, 0, 3)]);
    return out;
}

std::string code_unit(Random& random, char32_t unit) {
    const std::string digits = one_in(random, 2) ? "0123456789abcdef" : "0123456789ABCDEF";
    std::string out = "\\u";
    for (int shift = 12; shift >= 0; shift -= 4) out.push_back(digits[(unit >> shift) & 0xF]);
    return out;
}

std::string utf8(char32_t point) {
    std::string out;
    const auto byte = [&](char32_t value) { out.push_back(static_cast<char>(value)); };
    if (point < 0x80) {
        byte(point);
    } else if (point < 0x800) {
        byte(0xC0 | point >> 6), byte(0x80 | (point & 0x3F));
    } else if (point < 0x10000) {
        byte(0xE0 | point >> 12), byte(0x80 | (point >> 6 & 0x3F)), byte(0x80 | (point & 0x3F));
    } else {
        byte(0xF0 | point >> 18), byte(0x80 | (point >> 12 & 0x3F)), byte(0x80 | (point >> 6 & 0x3F));
        byte(0x80 | (point & 0x3F));
    }
    return out;
}

std::string encode_character(Random& random, char32_t point) {
    static const std::u32string special = U"\"\\/\b\f\n\r\t";
    const auto index = special.find(point);
    const bool must_escape = point < 0x20 || point == U'"' || point == U'\\';
    if (index != std::u32string::npos && one_in(random, 2)) return {'\\', "\"\\/bfnrt"[index]};
    if (!must_escape && !one_in(random, 3)) return utf8(point);
    if (point < 0x10000) return code_unit(random, point);
    const auto rest = point - 0x10000;
    return code_unit(random, 0xD800 + (rest >> 10)) + code_unit(random, 0xDC00 + (rest & 0x3FF));
}

std::string encode_string(Random& random, const std::u32string& text) {
    std::string out = "\"";
    for (const char32_t point : text) out += encode_character(random, point);
    return out + "\"";
}

/// Formats a number with the decimal point at a random position and adjusts the exponent to compensate.
std::string encode_number(Random& random, const Value& value) {
    std::string digits = value.digits;
    int exponent = value.exponent;
    if (digits.empty()) {
        digits = "0";
        exponent = random_int(random, -5, 5);
    }
    for (int zeros = random_int(random, 0, 3); zeros > 0; --zeros, --exponent) digits += '0';
    int point = random_int(random, -3, static_cast<int>(digits.size()));  // number of digits before the point
    exponent += static_cast<int>(digits.size()) - point;
    for (; point < 1; ++point) digits.insert(0, 1, '0');
    std::string integer = digits.substr(0, static_cast<std::size_t>(point));
    integer.erase(0, std::min(integer.find_first_not_of('0'), integer.size() - 1));
    const std::string fraction = digits.substr(static_cast<std::size_t>(point));

    const bool minus = value.negative || (value.digits.empty() && one_in(random, 2));
    std::string out = (minus ? "-" : "") + integer;
    if (!fraction.empty()) out += "." + fraction;
    if (exponent == 0 && one_in(random, 2)) return out;
    out += one_in(random, 2) ? "e" : "E";
    out += exponent < 0 ? "-" : one_in(random, 2) ? "+" : "";
    return out + std::string(static_cast<std::size_t>(random_int(random, 0, 2)), '0') +
           std::to_string(std::abs(exponent));
}

std::string encode_value(Random& random, const Value& value) {
    switch (value.kind) {
        case Value::Kind::null: return "null";
        case Value::Kind::false_value: return "false";
        case Value::Kind::true_value: return "true";
        case Value::Kind::number: return encode_number(random, value);
        case Value::Kind::string: return encode_string(random, value.text);
        case Value::Kind::array:
        case Value::Kind::object: break;
    }
    const bool object = value.kind == Value::Kind::object;
    std::vector<std::size_t> order(value.items.size());
    for (std::size_t i = 0; i < order.size(); ++i) order[i] = i;
    if (object) std::shuffle(order.begin(), order.end(), random);
    std::string out = (object ? "{" : "[") + whitespace(random);
    for (std::size_t i = 0; i < order.size(); ++i) {
        if (i > 0) out += "," + whitespace(random);
        if (object) out += encode_string(random, value.names[order[i]]) + whitespace(random) + ":" + whitespace(random);
        out += encode_value(random, value.items[order[i]]) + whitespace(random);
    }
    return out + (object ? "}" : "]");
}

std::string document(Random& random, const Value& value) {
    return whitespace(random) + encode_value(random, value) + whitespace(random);
}

std::vector<Value*> leaves(Value& value) {
    if (value.items.empty()) return {&value};
    std::vector<Value*> out;
    for (auto& item : value.items) {
        for (auto* leaf : leaves(item)) out.push_back(leaf);
    }
    return out;
}

/// Replaces `leaf` with a different value, possibly of another type.
void mutate(Random& random, Value& leaf) {
    if (leaf.kind == Value::Kind::number && !leaf.digits.empty()) {
        switch (random_int(random, 0, 3)) {
            case 0: leaf.negative = !leaf.negative; return;
            case 1: leaf.exponent += one_in(random, 2) ? 1 : -1; return;
            case 2:
                leaf.digits.back() = leaf.digits.back() == '9' ? '8' : static_cast<char>(leaf.digits.back() + 1);
                return;
            default: leaf.digits += '1'; return;
        }
    }
    if (leaf.kind == Value::Kind::string && one_in(random, 2)) {
        const auto index = static_cast<std::size_t>(random_int(random, 0, static_cast<int>(leaf.text.size())));
        leaf.text.insert(index, 1, U'a');
        return;
    }
    const auto before = leaf.kind;
    do {
        leaf = random_value(random, 0);
    } while (leaf.kind == before);
}

/// Applies one to three random edits. Each edit inserts, deletes or replaces a byte, or truncates the text.
std::string corrupt(Random& random, std::string text) {
    const std::string alphabet = "{}[],:\"\\ue0123456789.-+truefalsnl \t\n\x01\x7f\x80\xC3\xED\xFF";
    for (int times = random_int(random, 1, 3); times > 0; --times) {
        const auto index = static_cast<std::size_t>(random_int(random, 0, static_cast<int>(text.size())));
        const char byte =
            alphabet[static_cast<std::size_t>(random_int(random, 0, static_cast<int>(alphabet.size()) - 1))];
        switch (random_int(random, 0, 3)) {
            case 0: text.insert(index, 1, byte); break;
            case 1: text.erase(index, 1); break;
            case 2:
                if (index < text.size()) text[index] = byte;
                break;
            default: text.resize(index); break;
        }
    }
    return text;
}

std::optional<boost::json::value> reference_parse(const std::string& text) {
    boost::json::parse_options options;
    options.max_depth = 256;
    boost::system::error_code error;
    auto value = boost::json::parse(text, error, {}, options);
    if (error) return std::nullopt;
    return value;
}

}  // namespace

TEST_CASE("different encodings of a random value have the same digest") {
    Random random(20261201);
    for (int i = 0; i < 3000; ++i) {
        const auto value = random_value(random, 5);
        const auto first = document(random, value);
        const auto second = document(random, value);
        CAPTURE(i, first, second);
        const auto digest = json_digest(first);
        REQUIRE(digest);
        REQUIRE(digest == json_digest(second));
    }
}

TEST_CASE("changing one leaf of a random value changes the digest") {
    Random random(47);
    for (int i = 0; i < 3000; ++i) {
        auto value = random_value(random, 5);
        const auto first = document(random, value);
        const auto candidates = leaves(value);
        mutate(random,
               *candidates[static_cast<std::size_t>(random_int(random, 0, static_cast<int>(candidates.size()) - 1))]);
        const auto second = document(random, value);
        CAPTURE(i, first, second);
        REQUIRE(json_digest(second));
        REQUIRE(json_digest(first) != json_digest(second));
    }
}

TEST_CASE("ignoring a member of a random object is equivalent to removing it") {
    Random random(50);
    for (int i = 0; i < 1000; ++i) {
        Value object;
        object.kind = Value::Kind::object;
        for (int remaining = random_int(random, 0, 5); remaining > 0; --remaining) {
            object.names.push_back(U"m" + std::u32string(static_cast<std::size_t>(remaining), U'x'));
            object.items.push_back(random_value(random, 3));
        }
        const auto without = document(random, object);
        object.names.push_back(U"/~");
        object.items.push_back(random_value(random, 3));
        const auto with = document(random, object);
        CAPTURE(i, with, without);
        REQUIRE(json_digest(with, {"/~1~0"}) == json_digest(without));
        REQUIRE(json_digest(without, {"/~1~0"}) == json_digest(without));
        REQUIRE(json_digest(with) != json_digest(without));
    }
}

TEST_CASE("a corrupted document has the original digest only if its value is unchanged") {
    Random random(49);
    int valid_count = 0;
    for (int i = 0; i < 6000; ++i) {
        const auto text = document(random, random_value(random, 4));
        const auto other = corrupt(random, text);
        const auto digest = json_digest(other);
        if (!digest) continue;
        ++valid_count;
        CAPTURE(i, text, other);
        const auto reference = reference_parse(other);
        REQUIRE(reference);  // Boost.JSON must accept every document that has a digest.
        if (digest == json_digest(text)) {
            REQUIRE(roughly_equal(*reference, *reference_parse(text)));
        }
    }
    CHECK(valid_count > 500);
}

TEST_CASE("short random input has a digest if and only if Boost.JSON accepts it") {
    Random random(8259);
    const std::string alphabet = "{}[],:\"\\/ue0123.-+EtruefalsnlU \t\n\xC3\xA9";
    int valid_count = 0;
    for (int i = 0; i < 60000; ++i) {
        std::string text;
        for (int remaining = random_int(random, 0, 6); remaining > 0; --remaining)
            text.push_back(
                alphabet[static_cast<std::size_t>(random_int(random, 0, static_cast<int>(alphabet.size()) - 1))]);
        const bool valid = json_digest(text).has_value();
        if (valid) ++valid_count;
        CAPTURE(i, text);
        // The input is too short for duplicate names, surrogates or deep nesting, so both parsers must agree.
        REQUIRE(valid == reference_parse(text).has_value());
    }
    CHECK(valid_count > 500);
}

}  // namespace json_property_test
