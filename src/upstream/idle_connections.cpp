#include "upstream/idle_connections.hpp"

#include <algorithm>
#include <utility>

namespace oncegate::upstream {

IdleConnections::IdleConnections(const Executor& executor)
    : timer_(executor), self_(std::make_shared<IdleConnections*>(this)) {}

IdleConnections::~IdleConnections() = default;

void IdleConnections::put(const Peer& peer, std::unique_ptr<net::BufferedStream> connection, clock::time_point now,
                          clock::time_point expires_at) {
    peers_[&peer].push_back(Entry{std::move(connection), now, expires_at});
    ++size_;
    if (expires_at < next_sweep_) arm(expires_at);
}

std::unique_ptr<net::BufferedStream> IdleConnections::take(const Peer& peer, clock::time_point now, Reuse reuse) {
    const auto found = peers_.find(&peer);
    if (found == peers_.end()) return nullptr;
    Entries& entries = found->second;
    while (!entries.empty() && reuse != Reuse::none) {
        const bool usable = now < entries.back().expires_at && entries.back().connection->stream().is_idle();
        if (usable && reuse == Reuse::recent_local && !is_local(*entries.back().connection)) break;
        const bool is_too_old = reuse != Reuse::any && now - entries.back().released_at > max_recent_idle;
        auto connection = std::move(entries.back().connection);
        entries.pop_back();
        --size_;
        if (usable && !is_too_old) return connection;
        connection->stream().close();
        // The caller's new connection replaces this one. The older ones remain available to other requests.
        if (usable) break;
    }
    return nullptr;
}

void IdleConnections::close_oldest() {
    Entries* oldest = nullptr;
    for (auto& [peer, entries] : peers_) {
        // Each peer's list is ordered by the time its connections became idle, so the first entry is its oldest.
        if (!entries.empty() && (oldest == nullptr || entries.front().released_at < oldest->front().released_at))
            oldest = &entries;
    }
    if (oldest == nullptr) return;
    oldest->front().connection->stream().close();
    oldest->erase(oldest->begin());
    --size_;
}

void IdleConnections::close_peer(const Peer& peer) {
    close_entries(peers_[&peer], [](const Entry&) { return true; });
    peers_.erase(&peer);
}

void IdleConnections::close_all() {
    for (auto& [peer, entries] : peers_) close_entries(entries, [](const Entry&) { return true; });
    next_sweep_ = clock::time_point::max();
    timer_.cancel();
}

/// Schedules the next check for expired connections at `time`, replacing any scheduled check. Replacement is rare,
/// because a newly added connection usually expires after the existing ones.
void IdleConnections::arm(clock::time_point time) {
    next_sweep_ = time;
    timer_.expires_at(time);
    timer_.async_wait([weak_self = std::weak_ptr<IdleConnections*>(self_)](error_code cancelled) {
        const auto self = weak_self.lock();
        if (self && !cancelled) (*self)->sweep();
    });
}

void IdleConnections::sweep() {
    const auto now = clock::now();
    if (now < next_sweep_) return;  // The timer was rearmed after this handler was queued.
    auto next = clock::time_point::max();
    for (auto& [peer, entries] : peers_) {
        close_entries(entries, [&](const Entry& entry) { return entry.expires_at <= now; });
        for (const auto& entry : entries) next = std::min(next, entry.expires_at);
    }
    next_sweep_ = clock::time_point::max();
    if (next != clock::time_point::max()) arm(next);
}

}  // namespace oncegate::upstream
