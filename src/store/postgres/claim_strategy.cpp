#include "store/postgres/claim_strategy.hpp"

#include <variant>

namespace oncegate::store {
namespace {

/// Fewer claims than this in one batch are no storm.
constexpr std::size_t storm_claims_min = 4;

}  // namespace

ClaimStrategy next_strategy(const std::vector<OperationResult>& results, ClaimStrategy before) {
    std::size_t claims = 0;
    std::size_t met_records = 0;
    for (const auto& result : results) {
        const auto* outcome = std::get_if<ClaimOutcome>(&result);
        if (outcome == nullptr) continue;
        ++claims;
        if (std::holds_alternative<Record>(*outcome)) ++met_records;
    }
    if (met_records * 4 < claims * 3) return ClaimStrategy::try_first;
    return claims < storm_claims_min ? before : ClaimStrategy::look_first;
}

}  // namespace oncegate::store
