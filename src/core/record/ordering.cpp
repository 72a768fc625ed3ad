#include "core/record/ordering.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>

#include "base/json/document.hpp"
#include "base/json/number.hpp"
#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"

namespace oncegate::core {

namespace {

/// A sort key and its type. Values of different types are never equal.
struct SortValue {
    enum class Kind : char { number = 'n', time = 't', text = 's', digits = 'd', unordered = 'u' };
    Kind kind;
    std::string bytes;
};

std::optional<SortValue> read_sort_value(const base::JsonDocument& document, std::string_view pointer) {
    const auto found = base::json_find(document, pointer);
    if (!found) return std::nullopt;
    const auto text = document.text(*found);
    const auto kind = document.kind(*found);
    if (kind == base::JsonDocument::Kind::number) return SortValue{SortValue::Kind::number, number_sort_key(text)};
    if (kind != base::JsonDocument::Kind::string || text.empty()) return std::nullopt;
    if (auto time = timestamp_sort_key(text)) return SortValue{SortValue::Kind::time, std::move(*time)};
    return SortValue{SortValue::Kind::text, std::string(text)};
}

/// Returns whether newer values of this format sort later byte by byte: a ULID, or text that starts with YYYY-MM-DD.
bool sorts_bytewise(std::string_view text) {
    const auto matches = [](char pattern, char c) { return pattern == '0' ? base::is_digit(c) : c == pattern; };
    constexpr std::string_view date = "0000-00-00";
    if (std::ranges::equal(date, text.substr(0, date.size()), matches)) return true;
    return text.size() == 26 && text.starts_with('0') &&
           text.find_first_not_of("0123456789ABCDEFGHJKMNPQRSTVWXYZ") == std::string_view::npos;
}

/// Converts a string to a sequence value. All strings of an unknown format get the same value, because a wrong order
/// would discard the newer message, as with "v9" and "v10".
SortValue text_sequence(std::string_view text) {
    if (std::ranges::all_of(text, base::is_digit)) {
        text.remove_prefix(std::min(text.find_first_not_of('0'), text.size() - 1));
        return {SortValue::Kind::digits, number_sort_key(text)};
    }
    if (sorts_bytewise(text)) return {SortValue::Kind::text, std::string(text)};
    return {SortValue::Kind::unordered, "0"};
}

Error missing_value(std::string_view pointer) {
    return {fmt::format("the request body has no string or number at {}", pointer)};
}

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

std::string arrival_sort_key(std::string_view sequence, std::int64_t arrival_ms) {
    // The space sorts before every digit, so a sequence value still sorts before the values that start with it.
    const auto digits = base::to_hex({reinterpret_cast<const std::uint8_t*>(sequence.data()), sequence.size()});
    return fmt::format("{} {:016x}", digits, arrival_ms);
}

Result<SequenceKey, Error> read_sequence_key(const OrderRule& rule, std::string_view route,
                                             const std::vector<ScopeValue>& scope, std::string_view body) {
    const auto document = base::JsonDocument::read(body);
    if (!document) return Error{"the request body is not valid JSON"};
    const auto entity = read_sort_value(*document, rule.entity);
    if (!entity) return missing_value(rule.entity);
    auto sequence = read_sort_value(*document, rule.sequence);
    if (!sequence) return missing_value(rule.sequence);
    if (sequence->bytes.size() > sequence_bytes_max)
        return Error{fmt::format("the value at {} is too long", rule.sequence)};
    if (sequence->kind == SortValue::Kind::text) sequence = text_sequence(sequence->bytes);

    auto entity_scope = scope;
    // This label is hashed into stored entity IDs and must not change.
    entity_scope.push_back({"the order of", std::string(route)});
    std::string entity_key{static_cast<char>(sequence->kind), static_cast<char>(entity->kind)};
    return SequenceKey{make_record_id(entity_scope, entity_key.append(entity->bytes)), std::move(sequence->bytes)};
}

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
