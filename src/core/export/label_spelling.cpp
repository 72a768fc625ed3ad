#include "core/export/label_spelling.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cmath>
#include <limits>

#include "base/json/document.hpp"
#include "base/text/ascii.hpp"
#include "core/key/syntax.hpp"
#include "core/record/summary.hpp"

namespace oncegate::core {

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
Real nearest(std::string_view text) {
    Real number = 0;
    std::from_chars(text.begin(), text.end(), number);
    return number;
}

/// Returns the digits of `rounded` without its exponent, filled with zeros. For example, JavaScript writes the double
/// 1234567890123456768, which is 1.2345678901234568e+18, as 1234567890123456800.
std::string zero_filled(std::string_view rounded, std::size_t length) {
    std::string filled(rounded.substr(0, rounded.find('e')));
    std::erase(filled, '.');
    filled.resize(length, '0');
    return filled;
}

/// Returns the texts of an integer that was stored in the type. Programs differ in how many digits they print.
template <typename Real>
std::vector<std::string> stored_as(std::string_view digits) {
    const auto number = nearest<Real>(digits);
    std::vector texts{fmt::format("{:.0f}", number), zero_filled(fmt::format("{}", number), digits.size())};
    for (int count = std::numeric_limits<Real>::digits10; count <= std::numeric_limits<Real>::max_digits10; ++count) {
        const auto text = fmt::format("{:.{}g}", number, count);
        if (nearest<Real>(text) == number) texts.append_range(std::array{text, zero_filled(text, digits.size())});
    }
    return texts;
}

/// Returns the texts of an integer that is printed with only the digits that the type always keeps.
template <typename Real>
std::vector<std::string> printed_as(std::string_view digits) {
    const auto text = fmt::format("{:.{}g}", nearest<Real>(digits), std::numeric_limits<Real>::digits10);
    return {text, zero_filled(text, digits.size())};
}

/// A spreadsheet keeps 15 digits, and replaces the others with zeros.
std::vector<std::string> in_spreadsheet(std::string_view digits) {
    return {zero_filled(digits.substr(0, 15), digits.size())};
}

std::string_view first_characters(std::string_view text, std::size_t count) {
    return {text.begin(), std::ranges::find_if(text, [&](char c) { return starts_character(c) && count-- == 0; })};
}

}  // namespace

std::string match_text(std::string_view value) { return is_uuid(value) ? base::to_lower(value) : std::string(value); }

bool is_exact_label(std::string_view label) {
    RequestSummary summary;
    summary.labels.push_back({"", std::string(label)});
    return !exact_label(summary, "").empty();
}

std::string likely_match(std::string_view label) {
    if (is_exact_label(label)) return match_text(label);
    const auto text = base::trim_ows(label);
    const auto number = base::json_text_at(text, "");
    return number.kind == base::JsonText::Kind::number ? number.value : match_text(text);
}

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

PossibleLosses::PossibleLosses()
    : roundings_{stored_as<float>, printed_as<float>, printed_as<double>, in_spreadsheet} {}

void PossibleLosses::add_value(std::string_view text) {
    width_ = std::max<std::size_t>(width_, std::ranges::count_if(text, starts_character));
    const auto digits = integer_digits(text);
    if (digits.empty()) return;
    const auto zeros = static_cast<int>(digits.size() - digits.find_last_not_of('0') - 1);
    final_zeros_ = std::min(final_zeros_.value_or(zeros), zeros);
    if (digits.size() <= 6) return;  // Every rounding keeps such a number.
    std::erase_if(roundings_, [&](Rounding round) { return !std::ranges::contains(round(digits), digits); });
}

std::vector<std::string> PossibleLosses::forms_of(std::string_view label) const {
    std::vector values{std::string(label)};
    const auto digits = integer_digits(label);
    if (!digits.empty()) {
        // No line rules this out, because a JSON parser can round a number and keep the same digits in a string.
        values.append_range(stored_as<double>(digits));
        for (const auto round : roundings_) values.append_range(round(digits));
    }
    if (!digits.empty() || has_fraction(label)) {
        // A decimal column rounds to its scale, which can be negative. loose_form() itself rounds to six places.
        const int zeros = std::min(final_zeros_.value_or(0), static_cast<int>(label.size()));
        for (int scale = -zeros; scale < (digits.empty() ? 6 : 0); ++scale) {
            const auto unit = std::pow(10.0L, -scale);
            values.push_back(fmt::format("{:f}", std::round(nearest<long double>(label) / unit) * unit));
        }
    }
    std::vector<std::string> forms;
    for (const auto& value : values) {
        forms.push_back(loose_form(value));
        if (value.size() > width_) forms.push_back(loose_form(first_characters(value, width_)));
    }
    return forms;
}

}  // namespace oncegate::core
