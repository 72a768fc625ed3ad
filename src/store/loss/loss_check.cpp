#include "store/loss/loss_check.hpp"

#include <algorithm>
#include <utility>

namespace oncegate::store {
namespace {

/// A check covers the claims from this long before the last probe of the previous server.
constexpr std::chrono::minutes checked_period{10};
/// The clock of the new server may be ahead by this much, which makes its records expire earlier.
constexpr std::chrono::seconds max_clock_difference{5};

bool may_have_expired(const RecentClaim& claim) {
    return base::SteadyClock::now() + max_clock_difference >= claim.sent_at + claim.ttl;
}

}  // namespace

void LostRecords::add(const LostRecords& other) {
    earliest_created_ms =
        count == 0 ? other.earliest_created_ms : std::min(earliest_created_ms, other.earliest_created_ms);
    count += other.count;
    is_lower_bound = is_lower_bound || other.is_lower_bound;
}

void LossCheck::after_probe(std::int64_t server_started_at, TimePoint sent_at) {
    if (server_started_at == 0) return;
    if (server_started_at_ != 0 && server_started_at != server_started_at_) {
        // If the server changes during a check, the records that were intact must be read again.
        progress_ = progress_ ? Progress{progress_->changed_after, progress_->lost} : Progress{probed_at_};
        claims_.select(progress_->changed_after - checked_period);
    }
    server_started_at_ = server_started_at;
    probed_at_ = sent_at;
}

Task<std::optional<LostRecords>> LossCheck::run(Store& store) {
    if (!progress_) co_return std::nullopt;
    while (const auto claim = claims_.newest_selected()) {
        if (may_have_expired(*claim)) {
            claims_.deselect(*claim);
            continue;
        }
        const auto server = server_started_at_;
        const Lookup lookup{claim->id};
        const auto found = co_await store.execute(lookup);
        if (!found && found.error().kind != StoreError::Kind::unreadable) co_return std::nullopt;
        if (server != server_started_at_) continue;
        if (found && !may_have_expired(*claim)) record_result(*claim, *found);
        claims_.deselect(*claim);
    }
    auto finished = *std::exchange(progress_, std::nullopt);
    if (finished.lost.count == 0) co_return std::nullopt;
    finished.lost.is_lower_bound = finished.is_oldest_lost && !finished.is_earlier_intact;
    co_return finished.lost;
}

void LossCheck::record_result(const RecentClaim& claim, const std::optional<Record>& record) {
    // A retry may already have created another record for the key.
    if (!record || record->created_ms != claim.created_ms) {
        // This process may have released the record during the read.
        if (!claims_.remove(claim.id, claim.created_ms, claim.owner)) return;
        progress_->lost.add({1, claim.created_ms});
        progress_->is_oldest_lost = true;
        return;
    }
    progress_->is_oldest_lost = false;
    if (claim.confirmed_at >= progress_->changed_after) return;
    // PostgreSQL replicates and recovers commits in order. A claim that overlapped this one can still be lost.
    claims_.deselect_before(claim.sent_at);
    progress_->is_earlier_intact = true;
}

}  // namespace oncegate::store
