#include "store/postgres/timed_out_connections.hpp"

#include <algorithm>

#include "base/random_delay.hpp"

namespace oncegate::store {
namespace {

/// With this many stalled sessions, the pool sends no further calls.
constexpr std::size_t max_stalled = 2;

}  // namespace

void TimedOutConnections::add(PgConnection connection, TimePoint sent_at, TimePoint now) {
    // Keep the connection only if the server may still be running its query. Otherwise it is closed here, which also
    // prevents the remainder of a partly sent query from reaching the server late.
    if (!connection.is_query_pending()) return;
    const auto session = connection.is_pooled() ? Session::unknown : Session::unchecked;
    entries_.push_back({std::move(connection), sent_at, session});
    // A server that has accepted a connection since the first query has probably stalled. All instances then time out
    // together, and their checks must not take all of its slots.
    if (connected_at_ > entries_.front().sent_at) next_check_at_ = now + base::random_delay(milliseconds(600));
}

void TimedOutConnections::close_finished() {
    std::erase_if(entries_, [this](Entry& entry) {
        const bool is_uncheckable = entry.session == Session::unknown || entry.session == Session::on_other_server;
        return (is_uncheckable && entry.sent_at < committed_at_) || !entry.connection.is_query_pending();
    });
}

bool TimedOutConnections::allows_connect(TimePoint now) const {
    // At the limit, a new connection serves only for a check, which is impossible behind a pooler.
    if (is_full() && std::ranges::all_of(entries_, &PgConnection::is_pooled, &Entry::connection)) return false;
    const auto on_this_server = count_recent(std::nullopt) - count_recent(Session::on_other_server);
    return now >= next_check_at_ || (!is_full() && on_this_server < max_stalled);
}

auto TimedOutConnections::start_check(const PgConnection& connection, TimePoint now) -> ProcessIds {
    connected_at_ = now;
    ProcessIds sessions;
    for (auto& entry : entries_) {
        if (connection.is_pooled() || entry.connection.is_pooled()) {
            entry.session = Session::unknown;  // A pooler reports its own process IDs.
        } else if (connection.server_started_at() != entry.connection.server_started_at()) {
            entry.session = Session::on_other_server;
        } else {
            entry.session = Session::unchecked;
            sessions.push_back(entry.connection.process_id());
        }
    }
    return sessions;
}

void TimedOutConnections::finish_check(const ProcessIds& checked, const std::optional<ProcessIds>& running) {
    // Another connection can time out during the check, and a session on another server can have the same ID.
    const auto is_in = [](const ProcessIds& sessions, const Entry& entry) {
        return entry.session == Session::unchecked && std::ranges::contains(sessions, entry.connection.process_id());
    };
    if (running)
        std::erase_if(entries_, [&](const Entry& entry) { return is_in(checked, entry) && !is_in(*running, entry); });
    for (auto& entry : entries_) {
        if (is_in(checked, entry)) entry.session = running ? Session::running : Session::unknown;
    }
}

bool TimedOutConnections::is_stalled() const { return is_full() || count_recent(Session::running) >= max_stalled; }

void TimedOutConnections::record_stall(TimePoint now) {
    next_check_at_ = now + milliseconds(1'000) + base::random_delay(milliseconds(2'000));
}

StoreError TimedOutConnections::stall_error() const {
    std::string detail = "too many timed-out queries have received no reply";
    if (std::ranges::count(entries_, Session::running, &Entry::session) >= std::ptrdiff_t{max_stalled}) {
        detail = "too many timed-out queries are still running on the database";
    } else if (std::ranges::contains(entries_, Session::unknown, &Entry::session)) {
        detail +=
            ", and this instance cannot check whether they are still running; if this persists while other clients "
            "can write, restart this instance";
    }
    return not_applied(StoreError::Kind::unreachable, std::move(detail));
}

bool TimedOutConnections::is_full() const {
    const auto elsewhere = std::ranges::count(entries_, Session::on_other_server, &Entry::session);
    return entries_.size() - static_cast<std::size_t>(elsewhere) >= limit_;
}

std::size_t TimedOutConnections::count_recent(std::optional<Session> session) const {
    return static_cast<std::size_t>(std::ranges::count_if(entries_, [&](const Entry& entry) {
        return entry.sent_at >= committed_at_ && entry.session == session.value_or(entry.session);
    }));
}

}  // namespace oncegate::store
