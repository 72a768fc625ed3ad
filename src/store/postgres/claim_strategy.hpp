#pragma once
// Chooses whether the claims of a batch start with an insert or a lookup. The result is the same, because a failed
// insert is followed by a lookup and an empty lookup by an insert. The cheaper order depends on how many keys exist.

#include <cstdint>
#include <vector>

#include "store/store.hpp"

namespace oncegate::store {

enum class ClaimStrategy : std::uint8_t { insert_first, lookup_first };

/// Returns the strategy for the next batch, given the results of the last one. In a retry storm, for example after an
/// outage, nearly all keys exist and starting with the lookup halves the work.
ClaimStrategy next_strategy(const std::vector<CallResult>& results, ClaimStrategy previous);

}  // namespace oncegate::store
