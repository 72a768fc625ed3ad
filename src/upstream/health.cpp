#include "upstream/health.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>

namespace oncegate::upstream {

namespace {

constexpr unsigned max_backoff_factor = 10;
constexpr unsigned max_backoff_shift = 4;

unsigned backoff_factor(unsigned ejections) {
    return std::min(1U << std::min(ejections, max_backoff_shift), max_backoff_factor);
}

Health::clock::rep ticks(Health::clock::time_point time) { return time.time_since_epoch().count(); }

}  // namespace

Health::Health(std::size_t servers, base::Ejection ejection, std::unique_ptr<HealthObserver> observer)
    : servers_(servers), ejection_(ejection), observer_(std::move(observer)) {
    if (servers == 1) ejection_.failures = 0;
}

bool Health::usable(std::size_t server, clock::time_point now) const {
    const Server& state = servers_[server];
    if (state.down.load(std::memory_order_relaxed)) return false;
    const auto until = state.ejected_until.load(std::memory_order_relaxed);
    return until == 0 || until <= ticks(now);
}

bool Health::admit(std::size_t server, clock::time_point now) {
    Server& state = servers_[server];
    if (!usable(server, now)) return false;
    if (state.ejected_until.load(std::memory_order_relaxed) == 0) return true;
    const std::lock_guard lock(mutex_);
    if (!usable(server, now)) return false;  // Another thread has already started the trial request.
    if (state.ejected_until.load(std::memory_order_relaxed) == 0) return true;
    state.ejected_until.store(ticks(now + ejection_.time), std::memory_order_relaxed);
    state.half_open = true;
    return true;
}

void Health::report_success(std::size_t server) {
    Server& state = servers_[server];
    if (state.failures.load(std::memory_order_relaxed) == 0) return;
    const std::lock_guard lock(mutex_);
    state.failures.store(0, std::memory_order_relaxed);
    state.ejections = 0;
    state.half_open = false;
    const bool was_ejected = state.ejected_until.exchange(0, std::memory_order_relaxed) != 0;
    if (was_ejected && !state.down.load(std::memory_order_relaxed))
        notify(state, ServerChange::returned,
               "the server responded to a request after being ejected, so it is considered healthy again");
}

void Health::report_failure(std::size_t server, clock::time_point now) {
    if (ejection_.failures == 0) return;
    Server& state = servers_[server];
    const std::lock_guard lock(mutex_);
    const bool was_ejected = state.ejected_until.load(std::memory_order_relaxed) != 0;
    if (was_ejected && !state.half_open) return;  // During an ejection, only the failure of a trial request counts.
    const unsigned consecutive = state.failures.load(std::memory_order_relaxed) + 1;
    state.failures.store(consecutive, std::memory_order_relaxed);
    if (consecutive < ejection_.failures) return;
    state.ejected_until.store(ticks(now + ejection_.time * backoff_factor(state.ejections++)),
                              std::memory_order_relaxed);
    state.half_open = false;
    count_outage(state);
    if (!was_ejected && !state.down.load(std::memory_order_relaxed))
        notify(state, ServerChange::ejected, fmt::format("{} consecutive failures", consecutive));
}

void Health::set_status(std::size_t server, Status status, std::string_view reason) {
    Server& state = servers_[server];
    const bool down = status == Status::down;
    const std::lock_guard lock(mutex_);
    if (state.down.exchange(down, std::memory_order_relaxed) == down) return;
    if (down) {
        count_outage(state);
    } else {
        // A server that passes its active health checks is usable immediately, so also clear the failure count and any
        // ejection caused by failed requests.
        state.failures.store(0, std::memory_order_relaxed);
        state.ejected_until.store(0, std::memory_order_relaxed);
        state.ejections = 0;
        state.half_open = false;
    }
    notify(state, down ? ServerChange::went_down : ServerChange::came_up, reason);
}

Health::Status Health::status(std::size_t server) const {
    return servers_[server].down.load(std::memory_order_relaxed) ? Status::down : Status::up;
}

std::uint64_t Health::down_count(std::size_t server) const {
    return servers_[server].down_count.load(std::memory_order_relaxed);
}

void Health::count_outage(Server& server) {
    server.down_count.fetch_add(1, std::memory_order_relaxed);
    down_count_.fetch_add(1, std::memory_order_release);
}

void Health::notify(const Server& server, ServerChange change, std::string_view reason) {
    if (observer_) observer_->server_changed(static_cast<std::size_t>(&server - servers_.data()), change, reason);
}

}  // namespace oncegate::upstream
