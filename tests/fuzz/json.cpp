// Checks JsonDocument, JSON pointers and the canonical hash against boost::json::value. Both sides use the same
// tokenizer, so this target tests what is built on it: the node tree, string assembly, equality and the handling of
// huge exponents. An input consists of two documents and a pointer, separated by 0x1E.

#include <algorithm>
#include <boost/json.hpp>
#include <cmath>
#include <optional>
#include <string>

#include "base/json/document.hpp"
#include "fuzz.hpp"
#include "support/json_digest.hpp"
#include "support/json_equality.hpp"

namespace {

namespace json = boost::json;
using oncegate::base::json_digest;
using oncegate::base::json_text_at;
using oncegate::base::JsonText;
using oncegate::test::roughly_equal;

template <class Predicate>
bool any_double(const json::value& value, const Predicate& predicate) {
    const auto recurse = [&](const json::value& item) { return any_double(item, predicate); };
    if (const auto* array = value.if_array()) return std::any_of(array->begin(), array->end(), recurse);
    if (const auto* object = value.if_object()) {
        return std::any_of(object->begin(), object->end(), [&](const auto& member) { return recurse(member.value()); });
    }
    return value.is_double() && predicate(value.get_double());
}

bool has_doubles(const json::value& value) {
    return any_double(value, [](double) { return true; });
}

/// Parses `text` with Boost.JSON. Returns nullopt if it is invalid or contains a number outside the range of a double.
std::optional<json::value> reference_parse(std::string_view text, bool& is_json) {
    json::parse_options options;
    options.max_depth = 1024;
    boost::system::error_code error;
    auto value = json::parse({text.data(), text.size()}, error, {}, options);
    is_json = !error || error == json::error::exponent_overflow;
    if (error || any_double(value, [](double number) { return !std::isfinite(number); })) return std::nullopt;
    return value;
}

void check_pointer(std::string_view text, std::string_view pointer, const json::value& value) {
    const auto found = json_text_at(text, pointer);
    // Boost 1.81 treats an empty token before a slash as array index 0, but RFC 6901, section 4 requires a digit.
    if (found.kind == JsonText::Kind::absent && pointer.find("//") != std::string_view::npos) return;
    boost::system::error_code error;
    const auto* expected = value.find_pointer({pointer.data(), pointer.size()}, error);
    const bool is_string = expected != nullptr && expected->is_string();
    fuzz::expect((found.kind == JsonText::Kind::string) == is_string, "both lookups agree on the value type");
    if (is_string) fuzz::expect(found.value == std::string_view(expected->get_string()), "the strings are equal");
}

}  // namespace

void fuzz::run(std::string_view input) {
    const auto first = take_until(input, '\x1E');
    const auto second = take_until(input, '\x1E');
    const auto digest = json_digest(first);
    // A number with a huge exponent makes json_digest() parse the document a second time. Put such a number before the
    // input, exclude it from the digest, and check that the digest is the same as with an ordinary number.
    const auto digest_with_prefix = [&](std::string number) {
        return json_digest(number.insert(0, "[").append(",").append(first).append("]"), {"/0"});
    };
    expect(digest_with_prefix("1e99999999999") == digest_with_prefix("1"),
           "a huge exponent does not affect other values");
    if (!digest) return;
    const auto serialized = oncegate::base::serialize_json(*oncegate::base::JsonDocument::read(first), 0);
    bool is_json = false;
    const auto value = reference_parse(first, is_json);
    expect(is_json, "Boost.JSON accepts every document that has a digest");
    if (!value) return;

    expect(reference_parse(serialized, is_json) == value, "the document holds the same values as boost::json::value");
    check_pointer(first, input, *value);
    if (!has_doubles(*value)) {
        expect(json_digest(json::serialize(*value)) == digest, "a Boost.JSON round trip preserves the digest");
    }
    const auto other_digest = json_digest(second);
    const auto other = other_digest ? reference_parse(second, is_json) : std::nullopt;
    if (!other) return;
    const bool equal = digest == other_digest;
    if (equal) expect(roughly_equal(*value, *other), "equal digests imply equal values");
    const bool exact = !has_doubles(*value) && !has_doubles(*other);
    if (exact && !equal) expect(!(*value == *other), "different digests imply different values");
}
