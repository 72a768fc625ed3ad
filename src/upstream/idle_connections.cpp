#include "upstream/idle_connections.hpp"

#include <algorithm>
#include <utility>

namespace oncegate::upstream {

IdleConnections::IdleConnections(const Executor& executor, std::size_t servers)
    : servers_(servers), timer_(executor), self_(std::make_shared<IdleConnections*>(this)) {}

IdleConnections::~IdleConnections() = default;

void IdleConnections::put(std::size_t server, std::unique_ptr<net::BufferedStream> connection, clock::time_point now,
                          clock::time_point expires_at) {
    servers_[server].push_back(Entry{std::move(connection), now, expires_at});
    ++size_;
    if (expires_at < next_sweep_) arm(expires_at);
}

std::unique_ptr<net::BufferedStream> IdleConnections::take(std::size_t server, clock::time_point now, Reuse reuse) {
    Entries& entries = servers_[server];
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
    for (auto& entries : servers_) {
        // Each server's list is ordered by the time its connections became idle, so the first entry is its oldest.
        if (!entries.empty() && (oldest == nullptr || entries.front().released_at < oldest->front().released_at))
            oldest = &entries;
    }
    if (oldest == nullptr) return;
    oldest->front().connection->stream().close();
    oldest->erase(oldest->begin());
    --size_;
}

void IdleConnections::close_server(std::size_t server) {
    close_entries(server, [](const Entry&) { return true; });
}

void IdleConnections::close_all() {
    for (std::size_t server = 0; server < servers_.size(); ++server) close_server(server);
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
    for (std::size_t server = 0; server < servers_.size(); ++server) {
        close_entries(server, [&](const Entry& entry) { return entry.expires_at <= now; });
        for (const auto& entry : servers_[server]) next = std::min(next, entry.expires_at);
    }
    next_sweep_ = clock::time_point::max();
    if (next != clock::time_point::max()) arm(next);
}

}  // namespace oncegate::upstream
