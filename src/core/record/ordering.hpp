#pragma once
// The place of a message among those about the same thing (policy key `order`), read from its content. Places compare
// byte by byte as the values that they stand for do.

#include <string>
#include <string_view>
#include <vector>

#include "base/result.hpp"
#include "core/policy/policy.hpp"
#include "core/record/record.hpp"
#include "core/record/scope.hpp"

namespace oncegate::core {

/// A longer value is no place: it would be kept for every entity.
inline constexpr std::size_t sequence_bytes_max = 1024;

struct SequenceKey {
    RecordId entity{};     ///< of one route, one scope, one kind of sequence
    std::string sequence;  ///< numbers as numbers, RFC 3339 times as moments, any other text as it is
};

/// Where `body` stands, or why it has no place: a sentence for the operator. Sequences of different kinds do not
/// compare: they make different entities, so that neither overtakes the other.
Result<SequenceKey, Error> read_sequence_key(const OrderRule& rule, std::string_view route,
                                             const std::vector<ScopeValue>& scope, std::string_view body);

}  // namespace oncegate::core
