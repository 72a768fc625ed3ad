#include "core/record/sort_key.hpp"

#include <algorithm>
#include <chrono>
#include <cstdint>

#include "base/json/number.hpp"
#include "base/text/ascii.hpp"

namespace oncegate::core {

namespace {

void append_big_endian(std::string& out, std::uint64_t value, unsigned bytes) {
    while (bytes-- > 0) out.push_back(static_cast<char>(value >> (8 * bytes) & 0xFFU));
}

/// Inverts the bytes from the offset `from`, which reverses their sort order.
void invert_bytes(std::string& bytes, std::size_t from) {
    for (auto i = from; i < bytes.size(); ++i) bytes[i] = static_cast<char>(~static_cast<unsigned char>(bytes[i]));
}

/// Appends the sort key of a decimal integer without leading zeros. The digit count comes first to order by magnitude.
void append_integer(std::string& out, std::string_view digits) {
    const bool negative = digits.starts_with('-');
    if (negative) digits.remove_prefix(1);
    out.push_back(negative ? '-' : '0');
    const auto begin = out.size();
    append_big_endian(out, digits.size(), sizeof(std::uint32_t));
    out.append(digits);
    if (negative) invert_bytes(out, begin);
}

/// Reads the fixed-width fields and separators of a timestamp.
class TimestampReader {
 public:
    explicit TimestampReader(std::string_view text) : rest_(text) {}

    int number(std::size_t digits, int max) {
        int value = 0;
        for (; digits > 0; --digits) {
            const char c = next_char();
            valid_ = valid_ && base::is_digit(c);
            value = value * 10 + (c - '0');
        }
        valid_ = valid_ && value <= max;
        return valid_ ? value : 0;
    }
    void expect(std::string_view allowed) { valid_ = allowed.find(next_char()) != std::string_view::npos && valid_; }
    bool next_is(char c) const { return rest_.starts_with(c); }
    std::string_view digits() {
        const auto found = base::take_while(rest_, base::is_digit);
        valid_ = valid_ && !found.empty();
        return found;
    }
    bool is_complete() const { return valid_ && rest_.empty(); }

 private:
    char next_char() {
        if (rest_.empty()) {
            valid_ = false;
            return '\0';
        }
        const char c = rest_.front();
        rest_.remove_prefix(1);
        return c;
    }

    std::string_view rest_;
    bool valid_ = true;
};

/// Reads the UTC offset at the end of a timestamp.
std::chrono::minutes read_offset(TimestampReader& reader) {
    if (reader.next_is('Z') || reader.next_is('z')) {
        reader.expect("Zz");
        return std::chrono::minutes(0);
    }
    const int sign = reader.next_is('-') ? -1 : 1;
    reader.expect("+-");
    const int hours = reader.number(2, 23);
    reader.expect(":");
    const int minutes = reader.number(2, 59);
    return std::chrono::minutes(sign * (hours * 60 + minutes));
}

}  // namespace

std::string number_sort_key(std::string_view number) {
    const auto decimal = base::exact_decimal(number);
    if (decimal.sign == base::Decimal::Sign::zero) return "0";
    std::string out;
    out.push_back(decimal.sign == base::Decimal::Sign::negative ? '-' : '1');
    append_integer(out, decimal.exponent);
    out.append(decimal.first_digits).append(decimal.second_digits);
    if (decimal.sign == base::Decimal::Sign::positive) return out;
    invert_bytes(out, 1);
    out.push_back('\xFF');  // sorts after every inverted digit, so that -1.2 follows -1.23
    return out;
}

std::optional<Timestamp> parse_timestamp(std::string_view text) {
    TimestampReader reader(text);
    const std::chrono::year year(reader.number(4, 9999));
    reader.expect("-");
    const std::chrono::month month(static_cast<unsigned>(reader.number(2, 12)));
    reader.expect("-");
    const std::chrono::day day(static_cast<unsigned>(reader.number(2, 31)));
    reader.expect("Tt ");
    const std::chrono::hours hour(reader.number(2, 23));
    reader.expect(":");
    const std::chrono::minutes minute(reader.number(2, 59));
    reader.expect(":");
    const std::chrono::seconds second(reader.number(2, 60));  // 60 is a leap second
    std::string_view fraction;
    if (reader.next_is('.')) {
        reader.expect(".");
        fraction = reader.digits();
    }
    const auto offset = read_offset(reader);
    const std::chrono::year_month_day date(year, month, day);
    if (!reader.is_complete() || !date.ok()) return std::nullopt;
    return Timestamp{std::chrono::sys_days(date) + hour + minute + second - offset, fraction};
}

std::optional<std::string> timestamp_sort_key(std::string_view text) {
    const auto timestamp = parse_timestamp(text);
    if (!timestamp) return std::nullopt;
    auto [time, fraction] = *timestamp;
    constexpr std::uint64_t bias = 1ULL << 63;  // makes times before 1970 sort first
    std::string out;
    append_big_endian(out, bias + static_cast<std::uint64_t>(time.time_since_epoch().count()), sizeof bias);
    while (fraction.ends_with('0')) fraction.remove_suffix(1);
    return out.append(fraction);
}

}  // namespace oncegate::core
