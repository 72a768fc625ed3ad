#include "core/record/ordering.hpp"

#include <algorithm>
#include <optional>

#include <fmt/format.h>
#include "base/json/document.hpp"
#include "base/json/pointer.hpp"
#include "base/text/ascii.hpp"
#include "base/text/hex.hpp"
#include "core/record/sort_key.hpp"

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

}  // namespace oncegate::core
