// Checks JsonDocument, JSON pointers and the canonical hash against boost::json::value. Both sides use the same
// tokenizer, so this target tests what is built on it: the node tree, string assembly, equality and the handling of
// huge exponents. An input consists of two documents and a pointer, separated by 0x1E.

#include <algorithm>
#include <boost/json.hpp>
#include <cmath>
#include <optional>
#include <string>

#include "base/json/lookup.hpp"
#include "base/json/writer.hpp"
#include "fuzz.hpp"
#include "support/json_equality.hpp"

namespace {

namespace json = boost::json;
using oncegate::base::json_digest;
using oncegate::base::json_text_at;
using oncegate::base::JsonText;
using oncegate::test::roughly_equal;

template <class Predicate>
bool any_double(const json::value& value, const Predicate& wanted) {
    const auto within = [&](const json::value& item) { return any_double(item, wanted); };
    if (const auto* array = value.if_array()) return std::any_of(array->begin(), array->end(), within);
    if (const auto* object = value.if_object()) {
        return std::any_of(object->begin(), object->end(), [&](const auto& member) { return within(member.value()); });
    }
    return value.is_double() && wanted(value.get_double());
}

bool has_doubles(const json::value& value) {
    return any_double(value, [](double) { return true; });
}

/// Nothing when it is not JSON, or holds a number beyond what a double does.
std::optional<json::value> opinion(std::string_view text, bool& is_json) {
    json::parse_options options;
    options.max_depth = 1024;
    boost::system::error_code error;
    auto value = json::parse({text.data(), text.size()}, error, {}, options);
    is_json = !error || error == json::error::exponent_overflow;
    if (error || any_double(value, [](double number) { return !std::isfinite(number); })) return std::nullopt;
    return value;
}

void find(std::string_view text, std::string_view pointer, const json::value& value) {
    const auto found = json_text_at(text, pointer);
    // Boost 1.81 takes an empty token before a slash for an array's first element; RFC 6901 §4 asks for a digit.
    if (found.kind == JsonText::Kind::absent && pointer.find("//") != std::string_view::npos) return;
    boost::system::error_code error;
    const auto* second = value.find_pointer({pointer.data(), pointer.size()}, error);
    const bool is_string = second != nullptr && second->is_string();
    fuzz::expect((found.kind == JsonText::Kind::string) == is_string, "a pointer leads to the same text or to none");
    if (is_string)
        fuzz::expect(found.value == std::string_view(second->get_string()), "a text has the same characters");
}

}  // namespace

void fuzz::run(std::string_view input) {
    const auto first = take_until(input, '\x1E');
    const auto second = take_until(input, '\x1E');
    const auto digest = json_digest(first);
    // A leading huge exponent forces the second parsing pass, which must not affect the rest of the document.
    const auto after = [&](std::string number) {
        return json_digest(number.insert(0, "[").append(",").append(first).append("]"), {"/0"});
    };
    expect(after("1e99999999999") == after("1"), "a huge exponent does not affect other values");
    if (!digest) return;
    const auto written = oncegate::base::json_of(*oncegate::base::JsonDocument::read(first), 0);
    bool is_json = false;
    const auto value = opinion(first, is_json);
    expect(is_json, "what has a value here is JSON for others");
    if (!value) return;

    expect(opinion(written, is_json) == value, "the document holds the same values as boost::json::value");
    find(first, input, *value);
    if (!has_doubles(*value)) {
        expect(json_digest(json::serialize(*value)) == digest, "a value that another program wrote is the same value");
    }
    const auto other_digest = json_digest(second);
    const auto other = other_digest ? opinion(second, is_json) : std::nullopt;
    if (!other) return;
    const bool equal = digest == other_digest;
    if (equal) expect(roughly_equal(*value, *other), "equal values are equal for others");
    const bool exact = !has_doubles(*value) && !has_doubles(*other);
    if (exact && !equal) expect(!(*value == *other), "values that are equal for others are equal");
}
