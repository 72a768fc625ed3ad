#include "upstream/health.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <tuple>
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

std::string server_name(const base::Endpoint& server) {
    return server.unix_path.empty() ? server.authority : fmt::format("unix:{}", server.unix_path);
}

std::string peer_name(const base::Endpoint& server, const Peer& peer) {
    return peer.address().empty() ? server_name(server) : fmt::format("{} ({})", server.authority, peer.address());
}

std::string_view protocol_hint(const Peer& peer) {
    if (peer.has_responded()) return {};
    return "; the server has not sent any HTTP response yet, so check that it is an HTTP server and not, for example, "
           "PHP-FPM";
}

Health::Health(std::size_t servers, base::Ejection ejection, std::unique_ptr<HealthObserver> observer)
    : ejection_(ejection), observer_(std::move(observer)) {
    for (std::size_t server = 0; server < servers; ++server) peers_.push_back(std::make_shared<Peer>(server, ""));
}

std::vector<std::shared_ptr<Peer>> Health::peers() const {
    const std::lock_guard lock(mutex_);
    return peers_;
}

void Health::set_addresses(std::size_t server, std::vector<std::string> addresses) {
    if (addresses.empty()) addresses.emplace_back();
    const std::lock_guard lock(mutex_);
    const auto removed = std::erase_if(peers_, [&](const auto& peer) {
        if (peer->server_ != server || std::erase(addresses, peer->address_) > 0) return false;
        notify(*peer, ServerChange::removed);
        peer->removed_.store(true, std::memory_order_relaxed);
        return true;
    });
    if (removed == 0 && addresses.empty()) return;
    for (auto& address : addresses)
        notify(*peers_.emplace_back(std::make_shared<Peer>(server, std::move(address))), ServerChange::added);
    std::ranges::sort(peers_, {}, [](const auto& peer) { return std::tie(peer->server_, peer->address_); });
    update_reachability();
    version_.fetch_add(1, std::memory_order_release);
}

bool Health::usable(const Peer& peer, clock::time_point now) const {
    if (peer.down_.load(std::memory_order_relaxed)) return false;
    const auto until = peer.ejected_until_.load(std::memory_order_relaxed);
    return until == 0 || until <= ticks(now);
}

bool Health::admit(Peer& peer, clock::time_point now) {
    if (!usable(peer, now)) return false;
    if (peer.ejected_until_.load(std::memory_order_relaxed) == 0) return true;
    const std::lock_guard lock(mutex_);
    if (!usable(peer, now)) return false;  // Another thread has already started the trial request.
    if (peer.ejected_until_.load(std::memory_order_relaxed) == 0) return true;
    peer.ejected_until_.store(ticks(now + ejection_.time), std::memory_order_relaxed);
    peer.half_open_ = true;
    return true;
}

void Health::report_success(Peer& peer) {
    peer.record_response();
    if (peer.failures_.load(std::memory_order_relaxed) == 0) return;
    const std::lock_guard lock(mutex_);
    peer.failures_.store(0, std::memory_order_relaxed);
    peer.ejections_ = 0;
    peer.half_open_ = false;
    const bool was_ejected = peer.ejected_until_.exchange(0, std::memory_order_relaxed) != 0;
    if (was_ejected && !peer.down_.load(std::memory_order_relaxed))
        notify(peer, ServerChange::returned,
               "the server responded to a request after being ejected, so it is considered healthy again");
}

void Health::report_failure(Peer& peer, clock::time_point now) {
    const std::lock_guard lock(mutex_);
    if (ejection_.failures == 0 || peers_.size() == 1) return;
    const bool was_ejected = peer.ejected_until_.load(std::memory_order_relaxed) != 0;
    if (was_ejected && !peer.half_open_) return;  // During an ejection, only the failure of a trial request counts.
    const unsigned consecutive = peer.failures_.load(std::memory_order_relaxed) + 1;
    peer.failures_.store(consecutive, std::memory_order_relaxed);
    if (consecutive < ejection_.failures) return;
    peer.ejected_until_.store(ticks(now + ejection_.time * backoff_factor(peer.ejections_++)),
                              std::memory_order_relaxed);
    peer.half_open_ = false;
    count_outage(peer);
    if (!was_ejected && !peer.down_.load(std::memory_order_relaxed))
        notify(peer, ServerChange::ejected, fmt::format("{} consecutive failures", consecutive));
}

void Health::set_status(Peer& peer, Status status, std::string_view reason) {
    const bool down = status == Status::down;
    const std::lock_guard lock(mutex_);
    if (peer.down_.exchange(down, std::memory_order_relaxed) == down) return;
    if (down) {
        count_outage(peer);
    } else {
        // A server that passes its active health checks is usable immediately, so also clear the failure count and any
        // ejection caused by failed requests.
        peer.failures_.store(0, std::memory_order_relaxed);
        peer.ejected_until_.store(0, std::memory_order_relaxed);
        peer.ejections_ = 0;
        peer.half_open_ = false;
    }
    notify(peer, down ? ServerChange::went_down : ServerChange::came_up, reason);
}

Health::Status Health::status(const Peer& peer) const {
    return peer.down_.load(std::memory_order_relaxed) ? Status::down : Status::up;
}

void Health::set_reachable(Peer& peer, bool reachable) {
    const std::lock_guard lock(mutex_);
    peer.reachable_ = reachable;
    update_reachability();
}

void Health::update_reachability() {
    has_outage_.store(std::ranges::none_of(peers_, &Peer::reachable_), std::memory_order_relaxed);
}

void Health::count_outage(Peer& peer) {
    peer.down_count_.fetch_add(1, std::memory_order_relaxed);
    version_.fetch_add(1, std::memory_order_release);
}

void Health::notify(const Peer& peer, ServerChange change, std::string_view reason) {
    if (observer_ && !peer.is_removed()) observer_->server_changed(peer, change, reason);
}

}  // namespace oncegate::upstream
