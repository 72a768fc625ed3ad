#include "cli/keys/label_spelling.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <ranges>

#include "base/text/ascii.hpp"

namespace oncegate::cli {

namespace {

bool is_ascii_byte(char c) { return static_cast<unsigned char>(c) < 0x80; }

bool starts_character(char c) { return (static_cast<unsigned char>(c) & 0xC0) != 0x80; }

/// Writes a number that has a fraction or an exponent with six decimal places. Returns any other text unchanged.
std::string fixed_notation(std::string_view text) {
    double number = 0;
    const auto [end, error] = std::from_chars(text.begin(), text.end(), number);
    const bool is_real = error == std::errc() && end == text.end() && text.find_first_of(".eE") != text.npos;
    return is_real ? fmt::format("{:f}", number) : std::string(text);
}

/// Returns the digits of an integer without its sign and leading zeros, or an empty string for any other text.
std::string_view integer_digits(std::string_view text) {
    base::consume(text, '-');
    base::take_while(text, [](char c) { return c == '0'; });
    return std::ranges::all_of(text, base::is_digit) ? text : std::string_view();
}

/// Returns the nearest value of the type, or 0 if the number is too large.
template <typename Real>
Real nearest(std::string_view digits) {
    Real number = 0;
    std::from_chars(digits.begin(), digits.end(), number);
    return number;
}

/// Returns the loose_form() of a rounded integer, and its digits filled with zeros as JavaScript writes them. These
/// differ beyond 15 digits: 1.2345678901234568e+18 is 1234567890123456768 or 1234567890123456800.
std::array<std::string, 2> rounded_forms(std::string_view rounded, std::size_t length) {
    std::string filled(rounded.substr(0, rounded.find('e')));
    std::erase(filled, '.');
    filled.resize(length, '0');
    return {loose_form(rounded), std::move(filled)};
}

}  // namespace

std::string loose_form(std::string_view value) {
    std::string text;
    for (; !value.empty(); value.remove_prefix(1)) {
        // Unicode can write an accented letter as an ASCII letter and a mark, which starts with one of these bytes.
        const bool has_accent = value.size() > 1 && (value[1] == '\xCC' || value[1] == '\xCD');
        if (is_ascii_byte(value.front()) && value.front() != ' ' && !has_accent) text += value.front();
    }
    text = fixed_notation(text);
    if (const auto last = text.find_last_not_of('0'); last != text.npos && text[last] == '.') text.resize(last);
    std::erase_if(text, [](char c) { return !base::is_alpha(c) && !base::is_digit(c); });
    return base::to_lower(text.erase(0, text.find_first_not_of('0')));
}

bool may_be_converted(std::string_view label) {
    return !std::ranges::all_of(label, is_ascii_byte) || label.find_first_of("&<>\"'") != label.npos;
}

bool has_fraction(std::string_view label) {
    base::consume(label, '-');
    base::take_while(label, base::is_digit);
    return base::consume(label, '.') && !integer_digits(label).empty();
}

PossibleLosses::PossibleLosses(const ExportLines& lines)
    : roundings_{
          [](std::string_view digits) { return fmt::format("{}", nearest<float>(digits)); },
          [](std::string_view digits) { return fmt::format("{:.0f}", nearest<float>(digits)); },
          // Many programs print only the digits that these two types always keep.
          [](std::string_view digits) { return fmt::format("{:.15g}", nearest<double>(digits)); },
          [](std::string_view digits) { return fmt::format("{:.6g}", nearest<double>(digits)); },
          [](std::string_view digits) { return fmt::format("{:.6g}", nearest<float>(digits)); },
          // A spreadsheet replaces the further digits with zeros.
          [](std::string_view digits) { return std::string(digits.substr(0, 15)); },
      } {
    for (const auto& text : std::views::keys(lines)) {
        width_ = std::max<std::size_t>(width_, std::ranges::count_if(text, starts_character));
        const auto digits = integer_digits(text);
        if (digits.size() <= 6) continue;  // Every rounding keeps such a number.
        std::erase_if(roundings_, [&](Rounding round) {
            return !std::ranges::contains(rounded_forms(round(digits), digits.size()), digits);
        });
    }
}

std::vector<std::string> PossibleLosses::forms_of(std::string_view label) const {
    std::vector forms{loose_form(label)};
    if (label.size() > width_) forms.push_back(loose_form(label.substr(0, width_)));
    if (const auto digits = integer_digits(label); !digits.empty()) {
        // No line rules this out, because a JSON parser can round a number and keep the same digits in a string.
        forms.append_range(rounded_forms(fmt::format("{}", nearest<double>(digits)), digits.size()));
        for (const auto round : roundings_) forms.append_range(rounded_forms(round(digits), digits.size()));
    }
    return forms;
}

}  // namespace oncegate::cli
