#include "upstream/health.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>

namespace oncegate::upstream {

namespace {

constexpr unsigned longest_multiple = 10;
constexpr unsigned doublings_that_matter = 4;

unsigned multiple(unsigned rounds) { return std::min(1U << std::min(rounds, doublings_that_matter), longest_multiple); }

Health::clock::rep ticks(Health::clock::time_point at) { return at.time_since_epoch().count(); }

}  // namespace

Health::Health(std::size_t servers, base::Ejection ejection, std::unique_ptr<HealthObserver> observer)
    : servers_(servers), ejection_(ejection), observer_(std::move(observer)) {
    if (servers == 1) ejection_.failures = 0;
}

bool Health::usable(std::size_t server, clock::time_point now) const {
    const Server& one = servers_[server];
    if (one.down.load(std::memory_order_relaxed)) return false;
    const auto until = one.ejected_until.load(std::memory_order_relaxed);
    return until == 0 || until <= ticks(now);
}

bool Health::admit(std::size_t server, clock::time_point now) {
    Server& one = servers_[server];
    if (!usable(server, now)) return false;
    if (one.ejected_until.load(std::memory_order_relaxed) == 0) return true;
    const std::lock_guard lock(mutex_);
    if (!usable(server, now)) return false;  // another was faster
    if (one.ejected_until.load(std::memory_order_relaxed) == 0) return true;
    one.ejected_until.store(ticks(now + ejection_.time), std::memory_order_relaxed);
    one.half_open = true;
    return true;
}

void Health::report_success(std::size_t server) {
    Server& one = servers_[server];
    if (one.failures.load(std::memory_order_relaxed) == 0) return;
    const std::lock_guard lock(mutex_);
    one.failures.store(0, std::memory_order_relaxed);
    one.rounds = 0;
    one.half_open = false;
    const bool was_out = one.ejected_until.exchange(0, std::memory_order_relaxed) != 0;
    if (was_out && !one.down.load(std::memory_order_relaxed))
        notify(one, ServerChange::returned, "it answered a request");
}

void Health::report_failure(std::size_t server, clock::time_point now) {
    if (ejection_.failures == 0) return;
    Server& one = servers_[server];
    const std::lock_guard lock(mutex_);
    const bool out = one.ejected_until.load(std::memory_order_relaxed) != 0;
    if (out && !one.half_open) return;  // a request of before, or one that had no better server to go to
    const unsigned consecutive = one.failures.load(std::memory_order_relaxed) + 1;
    one.failures.store(consecutive, std::memory_order_relaxed);
    if (consecutive < ejection_.failures) return;
    one.ejected_until.store(ticks(now + ejection_.time * multiple(one.rounds++)), std::memory_order_relaxed);
    one.half_open = false;
    count_outage(one);
    if (!out && !one.down.load(std::memory_order_relaxed))
        notify(one, ServerChange::ejected, fmt::format("{} failures in a row", consecutive));
}

void Health::set_status(std::size_t server, Status status, std::string_view reason) {
    Server& one = servers_[server];
    const bool down = status == Status::down;
    const std::lock_guard lock(mutex_);
    if (one.down.exchange(down, std::memory_order_relaxed) == down) return;
    if (down) {
        count_outage(one);
    } else {
        // Whatever requests met while it was down is over.
        one.failures.store(0, std::memory_order_relaxed);
        one.ejected_until.store(0, std::memory_order_relaxed);
        one.rounds = 0;
        one.half_open = false;
    }
    notify(one, down ? ServerChange::went_down : ServerChange::came_up, reason);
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
