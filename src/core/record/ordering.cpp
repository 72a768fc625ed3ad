#include "core/record/ordering.hpp"

#include <optional>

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
    switch (document.kind(*found)) {
        case base::JsonDocument::Kind::number: return Ordered{Ordered::Kind::number, ordered_number(text)};
        case base::JsonDocument::Kind::string:
            if (text.empty()) return std::nullopt;
            if (auto moment = ordered_time(text)) return Ordered{Ordered::Kind::time, std::move(*moment)};
            return Ordered{Ordered::Kind::text, std::string(text)};
        case base::JsonDocument::Kind::null:
        case base::JsonDocument::Kind::falsehood:
        case base::JsonDocument::Kind::truth:
        case base::JsonDocument::Kind::array:
        case base::JsonDocument::Kind::object: return std::nullopt;
    }
    std::abort();
}

std::string lacks(std::string_view pointer) {
    return std::string("no text or number at ").append(pointer).append(" of its content");
}

}  // namespace

Result<SequenceKey, std::string> read_place(const OrderRule& rule, std::string_view route,
                                            const std::vector<ScopeValue>& scope, std::string_view body) {
    const auto document = base::JsonDocument::read(body);
    if (!document) return std::string("its content is not JSON");
    const auto entity = ordered(*document, rule.entity);
    if (!entity) return lacks(rule.entity);
    auto sequence = ordered(*document, rule.sequence);
    if (!sequence) return lacks(rule.sequence);
    if (sequence->bytes.size() > sequence_bytes_max) return std::string("too long a value at ").append(rule.sequence);

    auto whose = scope;
    whose.push_back({"the order of", std::string(route)});
    std::string what{static_cast<char>(sequence->kind), static_cast<char>(entity->kind)};
    return SequenceKey{make_record_id(whose, what.append(entity->bytes)), std::move(sequence->bytes)};
}

}  // namespace oncegate::core
