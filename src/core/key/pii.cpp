#include "core/key/pii.hpp"

#include <algorithm>
#include <vector>

#include <chrono>
#include "base/result.hpp"
#include "base/text/ascii.hpp"

namespace oncegate::core {

namespace {

bool is_word_char(char c) { return base::is_alpha(c) || base::is_digit(c) || static_cast<unsigned char>(c) >= 0x80; }

int digits_to_int(std::string_view digits) { return base::parse_integer<int>(digits).value_or(0); }

// An email address is a local part, '@', and a host name with an alphabetic top-level domain.

bool is_local_part_char(char c) { return is_word_char(c) || std::string_view("!#$%&'*+/=?^_`{|}~.-\"").contains(c); }

/// Returns true if `text` starts with a host name whose last label is two or more letters, such as "example.com".
bool begins_with_host(std::string_view text) {
    std::size_t labels = 0;
    std::size_t length = 0;
    bool letters = true;
    const auto ends_in_letters = [&] { return labels > 0 && length >= 2 && letters; };
    for (const char c : text) {
        if (c == '-' && ends_in_letters()) return true;
        if (is_word_char(c) || c == '-') {
            ++length;
            letters = letters && !base::is_digit(c) && c != '-';
        } else if (c == '.' && length > 0) {
            if (ends_in_letters()) return true;
            ++labels;
            length = 0;
            letters = true;
        } else {
            break;
        }
    }
    return ends_in_letters();
}

bool contains_email(std::string_view text) {
    for (auto pos = text.find('@'); pos != std::string_view::npos; pos = text.find('@', pos + 1)) {
        if (pos == 0 || !is_local_part_char(text[pos - 1])) continue;
        const auto next = std::min(text.find('@', pos + 1), text.size());
        if (begins_with_host(text.substr(pos + 1, next - pos - 1))) return true;
    }
    return false;
}

// Numbers are groups of digits, joined by single spaces or dashes.

using Groups = std::vector<std::string_view>;

/// Reads consecutive digit groups from `pos` and advances `pos` past them. A group that is adjacent to a letter ends
/// the sequence and is excluded.
Groups read_digit_groups(std::string_view text, std::size_t& pos) {
    Groups groups;
    while (pos < text.size()) {
        const auto begin = pos;
        while (pos < text.size() && base::is_digit(text[pos])) ++pos;
        const bool inside_word =
            (begin > 0 && is_word_char(text[begin - 1])) || (pos < text.size() && is_word_char(text[pos]));
        if (pos == begin || inside_word) {
            while (pos < text.size() && is_word_char(text[pos])) ++pos;
            if (pos == begin) ++pos;
            break;
        }
        groups.push_back(text.substr(begin, pos - begin));
        const bool joined =
            pos + 1 < text.size() && (text[pos] == '-' || text[pos] == ' ') && base::is_digit(text[pos + 1]);
        if (!joined) break;
        ++pos;
    }
    return groups;
}

/// Returns the character that separates `group` from the next digit group, which must exist in the same string.
char separator_after(std::string_view group) { return group.data()[group.size()]; }

constexpr std::size_t min_card_digits = 13;
constexpr std::size_t max_card_digits = 19;

bool passes_luhn_check(const std::string& digits) {
    int sum = 0;
    bool doubled = false;
    for (auto digit = digits.rbegin(); digit != digits.rend(); ++digit, doubled = !doubled) {
        const int value = *digit - '0';
        sum += !doubled ? value : value < 5 ? value * 2 : value * 2 - 9;
    }
    return sum % 10 == 0;
}

/// Matches a card number written as one group, or as groups of three to six digits (4-4-4-4, 4-6-5) with the same
/// separator throughout. The last group may be shorter. A UUID never matches this layout.
bool card_begins_at(const Groups& groups, std::size_t first) {
    constexpr std::size_t max_group_digits = 6;
    constexpr std::size_t min_group_digits = 3;
    std::string digits(groups[first]);
    if (digits.size() >= min_card_digits && digits.size() <= max_card_digits && passes_luhn_check(digits)) return true;
    for (std::size_t next = first + 1; next < groups.size() && digits.size() <= max_card_digits; ++next) {
        const auto previous_size = groups[next - 1].size();
        if (previous_size < min_group_digits || previous_size > max_group_digits ||
            groups[next].size() > max_group_digits)
            return false;
        if (separator_after(groups[next - 1]) != separator_after(groups[first])) return false;
        digits.append(groups[next]);
        if (digits.size() >= min_card_digits && digits.size() <= max_card_digits && passes_luhn_check(digits))
            return true;
    }
    return false;
}

/// Matches a US Social Security number: 3-2-4 digits with dashes, within the valid ranges (SSA, "Social Security Number
/// Randomization").
bool social_security_at(const Groups& groups, std::size_t first) {
    if (first + 2 >= groups.size()) return false;
    const auto area = groups[first];
    const auto group = groups[first + 1];
    const auto serial = groups[first + 2];
    if (area.size() != 3 || group.size() != 2 || serial.size() != 4) return false;
    if (separator_after(area) != '-' || separator_after(group) != '-') return false;
    const int area_number = digits_to_int(area);
    return area_number != 0 && area_number != 666 && area_number < 900 && digits_to_int(group) != 0 &&
           digits_to_int(serial) != 0;
}

bool is_date(int year, int month, int day) { return (std::chrono::year(year) / month / day).ok(); }

/// Validates the birth date (YYMMDD) and check digit of a 13-digit number. The seventh digit encodes sex and century
/// (0, 9: 1800s; 1, 2, 5, 6: 1900s; 3, 4, 7, 8: 2000s). The checksum uses the weights 2-9 and 2-5, modulo 11. For
/// foreign residents (seventh digit 5-8), the check digit is offset by two.
bool is_korean_registration(const std::string& digits) {
    const int kind = digits[6] - '0';
    const int century = kind == 0 || kind == 9 ? 1800 : kind == 3 || kind == 4 || kind == 7 || kind == 8 ? 2000 : 1900;
    const std::string_view text(digits);
    if (!is_date(century + digits_to_int(text.substr(0, 2)), digits_to_int(text.substr(2, 2)),
                 digits_to_int(text.substr(4, 2))))
        return false;
    int sum = 0;
    for (std::size_t i = 0; i < 12; ++i) sum += (digits[i] - '0') * static_cast<int>(i % 8 + 2);
    const bool foreigner = kind >= 5 && kind <= 8;
    return ((foreigner ? 13 : 11) - sum % 11) % 10 == digits[12] - '0';
}

bool korean_registration_at(const Groups& groups, std::size_t first) {
    std::string digits(groups[first]);
    if (digits.size() == 6 && first + 1 < groups.size() && groups[first + 1].size() == 7 &&
        separator_after(groups[first]) == '-') {
        digits.append(groups[first + 1]);
    }
    return digits.size() == 13 && is_korean_registration(digits);
}

PersonalData find_in_groups(const Groups& groups) {
    for (std::size_t first = 0; first < groups.size(); ++first) {
        if (korean_registration_at(groups, first)) return PersonalData::korean_registration;
        if (social_security_at(groups, first)) return PersonalData::us_social_security;
        if (card_begins_at(groups, first)) return PersonalData::card_number;
    }
    return PersonalData::none;
}

}  // namespace

PersonalData find_personal_data(std::string_view text) {
    if (contains_email(text)) return PersonalData::email_address;
    for (std::size_t pos = 0; pos < text.size();) {
        const auto kind = find_in_groups(read_digit_groups(text, pos));
        if (kind != PersonalData::none) return kind;
    }
    return PersonalData::none;
}

std::string_view describe(PersonalData kind) {
    switch (kind) {
        case PersonalData::none: return {};
        case PersonalData::email_address: return "an e-mail address";
        case PersonalData::card_number: return "a payment card number";
        case PersonalData::us_social_security: return "a US social security number";
        case PersonalData::korean_registration: return "a Korean resident registration number";
    }
    base::fatal_error("invalid enumerator");
}

}  // namespace oncegate::core
