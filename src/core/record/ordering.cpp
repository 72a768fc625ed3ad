#include "core/record/ordering.hpp"

#include <optional>

#include <fmt/format.h>
#include "base/json/document.hpp"
#include "base/json/pointer.hpp"
#include "core/record/sort_key.hpp"

namespace oncegate::core {

namespace {

/// A sort key and its type. Values of different types are never equal.
struct SortValue {
    enum class Kind : char { number = 'n', time = 't', text = 's' };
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

Error missing_value(std::string_view pointer) {
    return {fmt::format("the request body has no string or number at {}", pointer)};
}

}  // namespace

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

    auto entity_scope = scope;
    // This label is hashed into stored entity IDs and must not change.
    entity_scope.push_back({"the order of", std::string(route)});
    std::string entity_key{static_cast<char>(sequence->kind), static_cast<char>(entity->kind)};
    return SequenceKey{make_record_id(entity_scope, entity_key.append(entity->bytes)), std::move(sequence->bytes)};
}

}  // namespace oncegate::core
