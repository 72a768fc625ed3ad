#include "core/record/ordering.hpp"

#include <optional>

#include <fmt/format.h>
#include "base/json/document.hpp"
#include "base/json/pointer.hpp"
#include "core/record/sort_key.hpp"

namespace oncegate::core {

namespace {

/// A value with its kind: values of different kinds are never equal.
struct Ordered {
    enum class Kind : char { number = 'n', time = 't', text = 's' };
    Kind kind;
    std::string bytes;
};

std::optional<Ordered> ordered(const base::JsonDocument& document, std::string_view pointer) {
    const auto found = base::json_find(document, pointer);
    if (!found) return std::nullopt;
    const auto text = document.text(*found);
    const auto kind = document.kind(*found);
    if (kind == base::JsonDocument::Kind::number) return Ordered{Ordered::Kind::number, ordered_number(text)};
    if (kind != base::JsonDocument::Kind::string || text.empty()) return std::nullopt;
    if (auto time = ordered_time(text)) return Ordered{Ordered::Kind::time, std::move(*time)};
    return Ordered{Ordered::Kind::text, std::string(text)};
}

Error missing_value(std::string_view pointer) {
    return {fmt::format("no text or number at {} of its content", pointer)};
}

}  // namespace

Result<SequenceKey, Error> read_sequence_key(const OrderRule& rule, std::string_view route,
                                             const std::vector<ScopeValue>& scope, std::string_view body) {
    const auto document = base::JsonDocument::read(body);
    if (!document) return Error{"its content is not JSON"};
    const auto entity = ordered(*document, rule.entity);
    if (!entity) return missing_value(rule.entity);
    auto sequence = ordered(*document, rule.sequence);
    if (!sequence) return missing_value(rule.sequence);
    if (sequence->bytes.size() > sequence_bytes_max) return Error{fmt::format("too long a value at {}", rule.sequence)};

    auto entity_scope = scope;
    entity_scope.push_back({"the order of", std::string(route)});
    std::string what{static_cast<char>(sequence->kind), static_cast<char>(entity->kind)};
    return SequenceKey{make_record_id(entity_scope, what.append(entity->bytes)), std::move(sequence->bytes)};
}

}  // namespace oncegate::core
