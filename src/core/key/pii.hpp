#pragma once
// Detects personal data in keys (`key.reject_personal_data`) to keep it out of logs and stores. Detection is based on
// patterns, so false positives and false negatives are possible.

#include <cstdint>
#include <string_view>

namespace oncegate::core {

enum class PersonalData : std::uint8_t {
    none,
    email_address,
    card_number,          ///< 13 to 19 digits with the Luhn check digit (ISO/IEC 7812-1).
    us_social_security,   ///< Written with dashes and within the valid ranges.
    korean_registration,  ///< 13 digits with a valid date and check digit, for citizens or foreign residents.
};

/// Returns the first kind of personal data found in `text`, in linear time. Numbers adjacent to a letter or another
/// digit are ignored, so hexadecimal strings do not match.
PersonalData find_personal_data(std::string_view text);

/// Returns a phrase for error messages, such as "an e-mail address", or an empty string for PersonalData::none.
std::string_view describe(PersonalData kind);

}  // namespace oncegate::core
