#include "store/loss/recent_claims.hpp"

#include <algorithm>
#include <iterator>
#include <utility>

namespace oncegate::store {
namespace {

/// Searches from the newest claim, because a release usually follows its claim within a second.
bool erase_claim(std::deque<RecentClaim>& claims, const RecordId& id, std::int64_t created_ms,
                 const OwnerToken& owner) {
    const auto found = std::find_if(claims.rbegin(), claims.rend(), [&](const RecentClaim& claim) {
        return (claim.created_ms == created_ms || claim.owner == owner) && claim.id == id;
    });
    if (found == claims.rend()) return false;
    claims.erase(std::prev(found.base()));
    return true;
}

/// Awaits the result of a claim, and adds `claim` to `claims` if it has created a record.
Task<CallResult> track_claim(RecentClaims& claims, RecentClaim claim, Task<CallResult> running) {
    claim.sent_at = base::SteadyClock::now();
    auto result = co_await std::move(running);
    const auto* claimed = std::get_if<Claimed>(std::get_if<ClaimOutcome>(&result));
    if (claimed != nullptr && !claimed->took_over) {
        claim.created_ms = claimed->created_ms;
        claim.confirmed_at = base::SteadyClock::now();
        claims.add(claim);
    }
    co_return result;
}

/// Does not forward peek(), because the cache is the outermost store.
class TrackedStore final : public Store {
 public:
    TrackedStore(std::unique_ptr<Store> store, RecentClaims& claims) : inner_(std::move(store)), claims_(claims) {}

    Task<CallResult> submit(Call&& call) override {
        if (const auto* claim = std::get_if<TryClaim>(&call)) {
            const RecentClaim tracked{.id = claim->id, .owner = claim->owner, .ttl = claim->ttl};
            return track_claim(claims_, tracked, inner_->submit(std::move(call)));
        }
        // The claim is removed first, because the record can disappear before the result arrives, or despite an error.
        if (const auto* release = std::get_if<Release>(&call))
            claims_.remove(release->token.id, release->token.created_ms, release->token.owner);
        if (const auto* deletion = std::get_if<Delete>(&call)) claims_.remove_all(deletion->id);
        return inner_->submit(std::move(call));
    }

    bool reachable() const override { return inner_->reachable(); }
    void disconnect() override { inner_->disconnect(); }

 private:
    std::unique_ptr<Store> inner_;
    RecentClaims& claims_;
};

}  // namespace

void RecentClaims::add(const RecentClaim& claim) {
    const std::lock_guard lock(mutex_);
    if (claims_.size() == capacity_) claims_.pop_front();
    claims_.push_back(claim);
}

bool RecentClaims::remove(const RecordId& id, std::int64_t created_ms, const OwnerToken& owner) {
    const std::lock_guard lock(mutex_);
    erase_claim(claims_, id, created_ms, owner);
    return erase_claim(selected_, id, created_ms, owner);
}

void RecentClaims::remove_all(const RecordId& id) {
    const std::lock_guard lock(mutex_);
    for (auto* claims : {&claims_, &selected_})
        std::erase_if(*claims, [&](const RecentClaim& claim) { return claim.id == id; });
}

void RecentClaims::select(TimePoint since) {
    const std::lock_guard lock(mutex_);
    selected_ = claims_;
    std::erase_if(selected_, [since](const RecentClaim& claim) { return claim.confirmed_at < since; });
}

std::optional<RecentClaim> RecentClaims::newest_selected() const {
    const std::lock_guard lock(mutex_);
    return selected_.empty() ? std::nullopt : std::optional(selected_.back());
}

void RecentClaims::deselect(const RecentClaim& claim) {
    const std::lock_guard lock(mutex_);
    erase_claim(selected_, claim.id, claim.created_ms, claim.owner);
}

void RecentClaims::deselect_before(TimePoint time) {
    const std::lock_guard lock(mutex_);
    std::erase_if(selected_, [time](const RecentClaim& claim) { return claim.confirmed_at < time; });
}

std::unique_ptr<Store> make_tracked_store(std::unique_ptr<Store> store, RecentClaims& claims) {
    return std::make_unique<TrackedStore>(std::move(store), claims);
}

}  // namespace oncegate::store
