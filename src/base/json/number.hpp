#pragma once
// Lossless normalization of JSON numbers. The significand and the exponent may have any number of digits.

#include <cstdint>
#include <string>
#include <string_view>

namespace oncegate::base {

/// A number in normalized scientific notation (d.ddd * 10^exponent), without leading or trailing zeros. Two numbers are
/// equal if and only if their signs, concatenated digits and exponents are equal.
struct Decimal {
    enum class Sign : std::uint8_t { negative, zero, positive };
    Sign sign = Sign::zero;          ///< If the number is zero, all other members are empty.
    std::string_view first_digits;   ///< Significant digits before the decimal point in the source text.
    std::string_view second_digits;  ///< Significant digits after the decimal point in the source text.
    std::string exponent;            ///< Power of ten of the first digit, in decimal without leading zeros.
};

/// Normalizes a valid JSON number (RFC 8259, section 6) in linear time. The result holds views into `number`.
Decimal exact_decimal(std::string_view number);

/// Returns a text that is the same for two valid JSON numbers if and only if they are equal, such as "7001" for both
/// 7001.0 and 7.001e3. Only a magnitude below 1e-255 or of at least 1e256 is written with an exponent.
std::string canonical_number(std::string_view number);

}  // namespace oncegate::base
