#include "store/postgres/claim_strategy.hpp"

#include <variant>

namespace oncegate::store {
namespace {

/// A batch needs at least this many claims, mostly for existing keys, to switch the strategy to lookup_first. Smaller
/// batches are too weak a sign that many clients are retrying.
constexpr std::size_t storm_claims_min = 4;

}  // namespace

ClaimStrategy next_strategy(const std::vector<CallResult>& results, ClaimStrategy previous) {
    std::size_t claims = 0;
    std::size_t existing = 0;
    for (const auto& result : results) {
        const auto* outcome = std::get_if<ClaimOutcome>(&result);
        if (outcome == nullptr) continue;
        ++claims;
        if (std::holds_alternative<Record>(*outcome)) ++existing;
    }
    if (existing * 4 < claims * 3) return ClaimStrategy::insert_first;
    return claims < storm_claims_min ? previous : ClaimStrategy::lookup_first;
}

}  // namespace oncegate::store
