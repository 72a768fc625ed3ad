#include "core/record/block.hpp"

#include <algorithm>

#include "core/key/randomness.hpp"
#include "core/response/server_error.hpp"

namespace oncegate::core {

namespace {

/// With `unknown_outcome: fail`, an error such as 502 is recorded in place of an outcome that is still unknown.
bool has_known_result(const Record& record) {
    static const auto gateway_errors = RecordRule().unknown_statuses;
    return is_finished(record) && !(record.response && gateway_errors.contains(record.response->status));
}

}  // namespace

bool extends_block(std::string_view key, std::span<const Record> records, milliseconds max_age) {
    if (records.empty()) return false;
    const auto& last = records.back();
    // A record that awaits delivery does not expire. The redirects of a running request are extended, because its
    // outcome may still become unknown.
    if (last.state == State::tombstone || (has_known_result(last) && !has_random_part(key))) return false;
    return std::ranges::any_of(records, [&](const Record& record) {
        return record.state != State::in_flight && !record.awaits_delivery && record.now_ms != 0 &&
               record.expires_ms - record.now_ms - max_age.count() <= record.ttl_ms - record.ttl_ms / 10;
    });
}

bool replay_extends_block(std::string_view key, const Record& record) {
    const auto& response = record.response;
    // Express relays the 429 of another API as an uncaught exception, which is recorded.
    const bool is_retried =
        response && (response->status == 408 || response->status == 429 || is_server_error(*response));
    return is_retried && has_random_part(key);
}

milliseconds longest_retry_after(const Record& record) {
    const auto half = std::chrono::floor<std::chrono::seconds>(milliseconds(record.ttl_ms / 2));
    return std::max<milliseconds>(half, InFlightRule::retry_after);
}

}  // namespace oncegate::core
