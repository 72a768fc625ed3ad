// Fuzzes the order-preserving encodings of numbers and timestamps. The input has two lines, one for each value.

#include <cstdlib>
#include <string>

#include "base/json/document.hpp"
#include "core/delivery/ordering.hpp"
#include "fuzz.hpp"

namespace {

bool is_number(std::string_view text) {
    const auto document = oncegate::base::JsonDocument::read(text);
    return document &&
           document->kind(oncegate::base::JsonDocument::root) == oncegate::base::JsonDocument::Kind::number &&
           document->text(oncegate::base::JsonDocument::root) == text;
}

}  // namespace

void fuzz::run(std::string_view input) {
    using oncegate::core::number_sort_key;
    using oncegate::core::timestamp_sort_key;
    const std::string first(take_until(input, '\n'));
    const std::string second(input);
    if (is_number(first) && is_number(second)) {
        // Rounding to double can make two numbers equal but cannot reverse their order.
        const double a = std::strtod(first.c_str(), nullptr);
        const double b = std::strtod(second.c_str(), nullptr);
        if (a < b) expect(number_sort_key(first) < number_sort_key(second), "the smaller number sorts first");
        if (a > b) expect(number_sort_key(first) > number_sort_key(second), "the larger number sorts last");
    }
    const auto key = timestamp_sort_key(first);
    if (key && first.ends_with('Z')) {
        const auto with_offset = first.substr(0, first.size() - 1) + "+00:00";
        expect(timestamp_sort_key(with_offset) == key, "Z and +00:00 produce the same sort key");
    }
}
