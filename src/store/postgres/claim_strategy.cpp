#include "store/postgres/claim_strategy.hpp"

#include <variant>

namespace oncegate::store {
namespace {

/// Fewer claims than this in one batch are no storm.
constexpr std::size_t storm_claims_min = 4;

}  // namespace

PgClaimOrder next_order(const std::vector<OperationResult>& results, PgClaimOrder before) {
    std::size_t claims = 0;
    std::size_t met_records = 0;
    for (const auto& result : results) {
        const auto* outcome = std::get_if<ClaimOutcome>(&result);
        if (outcome == nullptr) continue;
        ++claims;
        if (std::holds_alternative<Record>(*outcome)) ++met_records;
    }
    if (met_records * 4 < claims * 3) return PgClaimOrder::try_first;
    return claims < storm_claims_min ? before : PgClaimOrder::look_first;
}

}  // namespace oncegate::store
