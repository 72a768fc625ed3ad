#include "idempotency/delivery/scheduler.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "core/record/retry_schedule.hpp"
#include "idempotency/claim.hpp"
#include "idempotency/delivery/job.hpp"

namespace oncegate::idempotency {

using std::chrono::milliseconds;
using Clock = std::chrono::steady_clock;

namespace {

/// What one worker holds of them for one upstream at a time, most of it waiting for its turn; the rest waits in the
/// store. An upstream that hangs does not hold up what is for others.
constexpr std::size_t at_work_max = 500;
constexpr std::uint64_t bytes_max = 32ULL << 20;
constexpr milliseconds pause_while_full{2'000};

/// So many times the store is asked for more before others get their turn again.
constexpr int rounds_max = 32;

/// While an upstream is full what waits for it is passed over, in parts that keep the store no longer than a claim can
/// wait, and so many of them at a time.
constexpr std::size_t part = 1000;
constexpr int parts_max = 4;

/// For as long nobody else is given a request that was taken; by then it is under a claim, or was put off.
constexpr milliseconds hold_for{60'000};

/// Until somebody who is at the same key will have got further.
constexpr milliseconds pause_while_busy{1'000};

/// Another instance may have the route: while a change of the configuration goes round, say.
constexpr milliseconds pause_without_route{60'000};
constexpr std::uint32_t looks_without_route_max = 10;

/// The route of that name, where it keeps requests.
std::optional<std::size_t> keeping_route(const config::Config& config, const std::string& name) {
    const auto& routes = config.routes;
    const auto found =
        std::find_if(routes.begin(), routes.end(), [&](const auto& route) { return route.name == name; });
    if (found == routes.end() || !found->policy || !found->policy->keeps_requests()) return std::nullopt;
    return static_cast<std::size_t>(found - routes.begin());
}

/// What becomes of the store's count when a request was taken and is not sent. One alone cannot be taken back: all are
/// forgotten where there are no others.
store::Reschedule::Tries without_this(const store::DueRequest& due) {
    return due.tries > 1 ? store::Reschedule::Tries::go_on : store::Reschedule::Tries::begin_anew;
}

const std::string& upstream_of(const config::Config& config, std::size_t route) {
    return config.upstreams[config.routes[route].upstream].name;
}

}  // namespace

class DeliveryScheduler::Load {
 public:
    Load(DeliveryScheduler& deliverer, const std::string& upstream, std::uint64_t bytes)
        : shares_(deliverer.shares_), share_(shares_.try_emplace(upstream).first), bytes_(bytes) {
        ++share_->second.requests;
        share_->second.bytes += bytes_;
    }
    ~Load() {
        share_->second.bytes -= bytes_;
        if (--share_->second.requests == 0) shares_.erase(share_);
    }
    Load(const Load&) = delete;
    Load& operator=(const Load&) = delete;

 private:
    std::map<std::string, Share>& shares_;
    std::map<std::string, Share>::iterator share_;
    std::uint64_t bytes_;
};

DeliveryScheduler::DeliveryScheduler(proxy::Worker& worker)
    : worker_(worker),
      lanes_(worker.executor, worker.shared.draining),
      wake_(worker.executor, Clock::time_point::max()) {}

bool DeliveryScheduler::has_room(const std::string& upstream) const {
    const auto share = shares_.find(upstream);
    return share == shares_.end() || (share->second.requests < at_work_max && share->second.bytes < bytes_max);
}

std::vector<std::string> DeliveryScheduler::full_routes() const {
    std::vector<std::string> full;
    if (shares_.empty()) return full;
    const auto& config = worker_.generation->config();
    for (std::size_t route = 0; route < config.routes.size(); ++route) {
        const auto& policy = config.routes[route].policy;
        if (policy && policy->keeps_requests() && !has_room(upstream_of(config, route)))
            full.push_back(config.routes[route].name);
    }
    return full;
}

bool DeliveryScheduler::is_wanted() {
    const auto& routes = worker_.generation->config().routes;
    // What a route that is gone has left is looked for all the same: nobody else would say that it is not delivered.
    has_kept_ = has_kept_ || std::any_of(routes.begin(), routes.end(), [](const config::Route& route) {
                    return route.policy && route.policy->keeps_requests();
                });
    return has_kept_ && !worker_.shared.draining;
}

void DeliveryScheduler::begin(QueuedRequest message) { worker_.tasks.spawn(deliver_new(std::move(message))); }

Task<void> DeliveryScheduler::deliver_new(QueuedRequest message) {
    const auto generation = worker_.generation;
    const auto route = keeping_route(generation->config(), message.route);
    const auto* upstream = route ? &upstream_of(generation->config(), *route) : nullptr;
    if (upstream == nullptr || !has_room(*upstream))
        co_return co_await put_back(worker_, std::move(message.held), message.unsent);
    const Load load(*this, *upstream, message.request->body.size());
    Delivery delivery(worker_, lanes_, generation, *route, std::move(message));
    co_await delivery.run();
}

Task<void> DeliveryScheduler::run(milliseconds look_every) {
    for (;;) {
        const bool wanted = is_wanted();
        if (wanted) co_await take_due();
        wake_.expires_at(wanted ? Clock::now() + look_every : Clock::time_point::max());
        // Woken by a change of the configuration; once cancelled, the next wait throws and ends the loop.
        co_await wake_.async_wait(as_result);
    }
}

Task<void> DeliveryScheduler::take_due() {
    store::DequeueDue wanted;
    wanted.hold_for = hold_for;
    int parts = 0;
    for (int round = 0; parts < parts_max && round < rounds_max && !worker_.shared.draining; ++round) {
        wanted.except = full_routes();
        wanted.from_ms = wanted.except.empty() ? 0 : passed_over_ms_;
        const auto end = co_await end_of_part(wanted);
        if (end.has_error()) co_return;
        wanted.until_ms = *end;
        auto taken = co_await worker_.store->execute(wanted);
        if (taken.has_error()) {
            worker_.shared.log.limited("store", taken.error().detail);
            co_return;
        }
        const bool more = taken->size() == wanted.limit;
        for (auto& due : *taken) worker_.tasks.spawn(look_into(std::move(due)));
        if (more) continue;
        // On to the next part, or from the beginning when there is none.
        passed_over_ms_ = *end ? std::max(**end, wanted.from_ms + 1) : 0;
        if (!*end) co_return;
        ++parts;
    }
}

Task<store::StoreResult<store::FindScanBound::Output>> DeliveryScheduler::end_of_part(
    const store::DequeueDue& wanted) const {
    if (wanted.except.empty()) co_return store::FindScanBound::Output();
    const store::FindScanBound ahead{wanted.from_ms, part};
    auto end = co_await worker_.store->execute(ahead);
    if (end.has_error()) worker_.shared.log.limited("store", end.error().detail);
    co_return end;
}

/// What stands says whether it is still to be sent; the claim has the last word.
Task<void> DeliveryScheduler::look_into(store::DueRequest due) {
    const auto generation = worker_.generation;
    const auto route = keeping_route(generation->config(), due.route);
    if (!route) co_return co_await without_route(due);
    const auto& upstream = upstream_of(generation->config(), *route);
    if (!has_room(upstream)) co_return co_await look_again(due, pause_while_full);
    const Load load(*this, upstream, due.request.body.size());
    store::Lookup wanted;
    wanted.id = due.id;
    const auto standing = co_await worker_.store->lookup(wanted);
    if (standing.has_error()) co_return;  // it comes up again
    const auto now = core::when_due(*standing ? &**standing : nullptr, due.created_ms);
    switch (now.step) {
        case core::DueAction::Step::send: {
            auto parcel = co_await take_over(*generation->config().routes[*route].policy, due, **standing);
            if (!parcel) co_return;
            Delivery delivery(worker_, lanes_, generation, *route, std::move(*parcel));
            co_return co_await delivery.run();
        }
        case core::DueAction::Step::wait: co_return co_await look_again(due, now.pause);
        case core::DueAction::Step::drop: {
            const store::DropRequest settled{due.id, due.created_ms};
            co_await worker_.store->execute(settled);
        }
    }
}

/// Nothing: somebody else has the key, or nobody knows.
Task<std::optional<QueuedRequest>> DeliveryScheduler::take_over(const core::Policy& policy, store::DueRequest& due,
                                                                const store::Record& standing) {
    auto entered = worker_.shared.in_flight.enter(due.id, standing.fingerprint, worker_.executor);
    auto* permit = std::get_if<SingleFlight::Permit>(&entered);
    if (permit == nullptr) {  // a client came back for it
        co_await look_again(due, pause_while_busy);
        co_return std::nullopt;
    }
    auto claim = claim_of(policy, due.route, due.id, standing.fingerprint);
    claim.trace = standing.trace;
    claim.take_over_unknown = true;
    const ClaimOwner claimant{due.id, claim.owner, Clock::now()};
    const auto seen = co_await worker_.store->claim(std::move(claim));
    if (seen.has_error()) {  // it comes up again
        const bool may_stand = seen.error().certainty == store::StoreError::Certainty::uncertain;
        if (may_stand) worker_.settler.let_go(due.id, claimant.owner);
        co_return std::nullopt;
    }
    const auto* claimed = std::get_if<store::Claimed>(&*seen);
    if (claimed == nullptr) {  // somebody was quicker
        co_await look_again(due, pause_while_busy);
        co_return std::nullopt;
    }
    auto held = held_by(worker_, policy, std::move(*permit), claimant, *claimed);
    if (!claimed->took_over || claimed->created_ms != due.created_ms) {
        co_await let_go_of_new_life(due, std::move(held));
        co_return std::nullopt;
    }
    held.permit.running();

    const auto attempts = core::own_attempts(policy, due.tries, claimed->attempt);
    QueuedRequest parcel{due.route, RequestIdentity(), std::move(held), nullptr, attempts, without_this(due)};
    parcel.ticket.id = due.id;
    parcel.ticket.fingerprint = standing.fingerprint;
    parcel.request = std::make_shared<const store::StoredRequest>(std::move(due.request));
    co_return std::optional<QueuedRequest>(std::move(parcel));
}

/// The key had expired in the meantime: what was kept belongs to a life that is over.
Task<void> DeliveryScheduler::let_go_of_new_life(const store::DueRequest& due, ActiveClaim held) {
    const ActiveClaim ours(std::move(held));
    const store::Release release{ours.hold};
    co_await worker_.store->release(release);
    const store::DropRequest outlived{due.id, due.created_ms};
    co_await worker_.store->execute(outlived);
}

Task<void> DeliveryScheduler::look_again(const store::DueRequest& due, milliseconds pause) {
    store::Reschedule errand;
    errand.id = due.id;
    errand.created_ms = due.created_ms;
    errand.after = pause;
    errand.reason = "an attempt was under way";
    errand.tries = without_this(due);
    errand.unless_given_up = true;
    co_await worker_.store->execute(std::move(errand));
}

Task<void> DeliveryScheduler::without_route(const store::DueRequest& due) {
    const store::FindRequest question{due.id};
    const auto known = co_await worker_.store->execute(question);
    if (known.has_error() || !*known) co_return;  // it comes up again, or is gone
    const auto looks = (*known)->missing_route_count + 1;
    const bool given_up = looks >= looks_without_route_max;
    store::Reschedule errand;
    errand.id = due.id;
    errand.created_ms = due.created_ms;
    if (!given_up) errand.after = pause_without_route;
    errand.reason = fmt::format("no route '{}' keeps requests any more; times looked: {}", due.route, looks);
    errand.missing_route_count = looks;
    worker_.shared.log.limited("deliveries of " + due.route, errand.reason);
    const auto heard = co_await worker_.store->execute(std::move(errand));
    if (heard.has_error()) co_return;
    // Counted from the first look on: an alert sees no increase where a series begins with the one that counts.
    auto& counts = worker_.shared.metrics.route(due.route);
    telemetry::Metrics::delivery_done(
        counts, given_up ? telemetry::Metrics::Delivery::undelivered : telemetry::Metrics::Delivery::postponed);
}

}  // namespace oncegate::idempotency
