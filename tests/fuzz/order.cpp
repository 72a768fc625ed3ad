// Numbers and moments as bytes that compare as they do. An input is two lines, the two that are compared.

#include <cstdlib>
#include <string>

#include "base/json/document.hpp"
#include "core/record/sort_key.hpp"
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
    using oncegate::core::ordered_number;
    using oncegate::core::ordered_time;
    const std::string first(take_until(input, '\n'));
    const std::string second(input);
    if (is_number(first) && is_number(second)) {
        // Rounding to doubles can make two numbers equal, but never turn them round.
        const double a = std::strtod(first.c_str(), nullptr);
        const double b = std::strtod(second.c_str(), nullptr);
        if (a < b) expect(ordered_number(first) < ordered_number(second), "a smaller number comes first");
        if (a > b) expect(ordered_number(first) > ordered_number(second), "a larger number comes behind");
    }
    const auto moment = ordered_time(first);
    if (moment && first.ends_with('Z')) {
        const auto elsewhere = first.substr(0, first.size() - 1) + "+00:00";
        expect(ordered_time(elsewhere) == moment, "a moment is the same in another spelling");
    }
}
