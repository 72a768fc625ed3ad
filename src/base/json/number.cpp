#include "base/json/number.hpp"

#include <algorithm>

#include "base/text/ascii.hpp"

namespace oncegate::base {

namespace {

/// A number with at most this many decimal digits cannot overflow an int64_t.
constexpr std::size_t int64_safe_digits = 18;

/// Adds `amount` to the decimal number in `digits`.
void add(std::string& digits, std::uint64_t amount) {
    for (auto i = digits.size(); amount > 0 && i-- > 0;) {
        amount += static_cast<std::uint64_t>(digits[i] - '0');
        digits[i] = static_cast<char>('0' + amount % 10);
        amount /= 10;
    }
    if (amount > 0) digits.insert(0, std::to_string(amount));
}

/// Subtracts `amount` from the decimal number in `digits`, which must be greater than `amount`.
void subtract(std::string& digits, std::uint64_t amount) {
    for (auto i = digits.size(); amount > 0 && i-- > 0;) {
        const auto digit = static_cast<std::uint64_t>(digits[i] - '0');
        const auto subtrahend = amount % 10;
        amount /= 10;
        if (subtrahend > digit) ++amount;
        digits[i] = static_cast<char>('0' + (10 + digit - subtrahend) % 10);
    }
    digits.erase(0, std::min(digits.find_first_not_of('0'), digits.size() - 1));
}

/// Returns `exponent + shift` as a decimal string. `exponent` is the text after the "e" of a JSON number, such as "",
/// "5", "-007" or "+12", and can be of any length. `shift` is the number of places by which the decimal point moved, so
/// its magnitude cannot exceed the length of the document.
std::string shift_exponent(std::string_view exponent, std::int64_t shift) {
    const bool negative = exponent.starts_with('-');
    if (negative || exponent.starts_with('+')) exponent.remove_prefix(1);
    exponent.remove_prefix(std::min(exponent.find_first_not_of('0'), exponent.size()));
    if (exponent.size() <= int64_safe_digits) {
        const auto value = parse_integer<std::int64_t>(exponent).value_or(0);
        return std::to_string((negative ? -value : value) + shift);
    }
    std::string digits(exponent);
    const auto amount = static_cast<std::uint64_t>(shift < 0 ? -shift : shift);
    if (negative == (shift < 0)) {
        add(digits, amount);
    } else {
        subtract(digits, amount);
    }
    if (negative) digits.insert(0, 1, '-');
    return digits;
}

std::string_view trim_trailing_zeros(std::string_view digits) {
    while (digits.ends_with('0')) digits.remove_suffix(1);
    return digits;
}

}  // namespace

Decimal exact_decimal(std::string_view number) {
    Decimal out;
    out.sign = consume(number, '-') ? Decimal::Sign::negative : Decimal::Sign::positive;
    auto integer = take_while(number, is_digit);
    auto fraction = consume(number, '.') ? take_while(number, is_digit) : std::string_view();
    const auto exponent = number.substr(std::min<std::size_t>(1, number.size()));

    auto shift = static_cast<std::int64_t>(integer.size()) - 1;
    fraction = trim_trailing_zeros(fraction);
    if (fraction.empty()) integer = trim_trailing_zeros(integer);
    if (integer == "0" || integer.empty()) {
        integer = {};
        const auto zeros = std::min(fraction.find_first_not_of('0'), fraction.size());
        fraction.remove_prefix(zeros);
        shift = -static_cast<std::int64_t>(zeros) - 1;
    }
    if (integer.empty() && fraction.empty()) return {};
    out.first_digits = integer;
    out.second_digits = fraction;
    out.exponent = shift_exponent(exponent, shift);
    return out;
}

std::string canonical_number(std::string_view number) {
    constexpr std::int64_t max_plain_exponent = 255;
    const auto decimal = exact_decimal(number);
    if (decimal.sign == Decimal::Sign::zero) return "0";
    std::string text(decimal.first_digits);
    text.append(decimal.second_digits);
    std::string_view magnitude = decimal.exponent;
    const bool below_one = consume(magnitude, '-');
    const auto places = parse_integer<std::int64_t>(magnitude).value_or(max_plain_exponent + 1);
    const bool plain = places <= max_plain_exponent;
    if (plain && below_one) text.insert(0, static_cast<std::size_t>(places), '0');
    const auto integer_digits = plain && !below_one ? static_cast<std::size_t>(places) + 1 : 1;
    if (text.size() > integer_digits) {
        text.insert(integer_digits, 1, '.');
    } else {
        text.resize(integer_digits, '0');
    }
    if (!plain) text.append("e").append(decimal.exponent);
    if (decimal.sign == Decimal::Sign::negative) text.insert(0, 1, '-');
    return text;
}

}  // namespace oncegate::base
