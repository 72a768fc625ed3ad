#include "store/postgres/timed_out_connections.hpp"

#include "base/random_delay.hpp"

namespace oncegate::store {

void TimedOutConnections::add(PgConnection connection, TimePoint sent_at, TimePoint now) {
    // Keep the connection only if the server may still be running its query. Otherwise it is closed here, which also
    // prevents the remainder of a partly sent query from reaching the server late.
    if (!connection.is_query_pending()) return;
    entries_.push_back({std::move(connection), sent_at});
    // A server that has accepted a connection since the first query has probably stalled. All instances then time out
    // together, and their checks must not take all of its slots.
    if (connected_at_ > entries_.front().sent_at) next_check_at_ = now + base::random_delay(milliseconds(600));
}

void TimedOutConnections::close_finished() {
    std::erase_if(entries_, [](Entry& entry) { return !entry.connection.is_query_pending(); });
}

void TimedOutConnections::record_stall(TimePoint now) {
    next_check_at_ = now + milliseconds(1'000) + base::random_delay(milliseconds(2'000));
}

std::vector<std::int64_t> TimedOutConnections::maybe_stalled() const {
    std::vector<std::int64_t> process_ids;
    for (const auto& entry : entries_) {
        if (entry.sent_at >= committed_at_) process_ids.push_back(entry.connection.process_id());
    }
    return process_ids;
}

bool TimedOutConnections::allows_connect(TimePoint now) const {
    return entries_.size() < limit_ && (now >= next_check_at_ || maybe_stalled().size() < max_stalled);
}

}  // namespace oncegate::store
