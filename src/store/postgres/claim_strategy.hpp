#pragma once
// Whether the claims of a batch are tried at once, or looked up first. Both come to the same result: a claim that finds
// a record in its way looks what stands there, and one that looked and found nothing is tried. Which is cheaper depends
// on what most of them meet.

#include <cstdint>
#include <vector>

#include "store/operation.hpp"

namespace oncegate::store {

enum class ClaimStrategy : std::uint8_t { try_first, look_first };

/// For the batch after the one that had these results. In a storm of retries, as after an outage, nearly every claim
/// meets a record: to look first is then half the work.
ClaimStrategy next_strategy(const std::vector<OperationResult>& results, ClaimStrategy before);

}  // namespace oncegate::store
