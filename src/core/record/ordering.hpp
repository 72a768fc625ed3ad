#pragma once
// Reads the entity and sequence value of a message for ordered delivery (the `order` policy option).

#include <string>
#include <string_view>
#include <vector>

#include "base/result.hpp"
#include "core/policy/policy.hpp"
#include "core/record/record.hpp"
#include "core/record/scope.hpp"

namespace oncegate::core {

/// The maximum size of a sequence value. It is limited because the store retains one for every entity.
inline constexpr std::size_t sequence_bytes_max = 1024;

struct SequenceKey {
    RecordId entity{};     ///< specific to the route, the scope and the type of the sequence value
    std::string sequence;  ///< a bytewise sort key for a number, an RFC 3339 timestamp or any other string
};

/// Returns the sequence key of `body`, or an error message for the operator. Sequence values of different types cannot
/// be compared, so they are assigned to different entities and never supersede each other.
Result<SequenceKey, Error> read_sequence_key(const OrderRule& rule, std::string_view route,
                                             const std::vector<ScopeValue>& scope, std::string_view body);

}  // namespace oncegate::core
