#pragma once
// The JSON representation of a record, documented in deploy/docs/reference/admin-api.md. It includes neither the owner
// token, which is secret, nor the key, which is not stored.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include <boost/json/object.hpp>
#include "admin/records/routes.hpp"
#include "async/task.hpp"
#include "core/record/log_id.hpp"
#include "core/record/record.hpp"
#include "store/store.hpp"

namespace oncegate::admin {

/// The largest response body that the API returns, in bytes.
inline constexpr std::uint64_t max_displayed_body = 8ULL << 20;

enum class Detail : std::uint8_t {
    summary,  ///< What a list shows.
    full,     ///< Everything except the recorded headers and body.
    with_response,
};

/// Data that is stored separately from the record.
struct RecordDetails {
    std::optional<store::DeliveryStatus> request;  ///< The status of the stored request, if any.
    bool is_passed = false;                        ///< It is a dead letter that a newer message has passed.
    std::optional<std::string> body;               ///< The response body, unless it exceeds max_displayed_body.
    bool is_partial_match = false;                 ///< A filter has compared only the stored beginning of a value.
};

/// The state that the API reports for an `unknown` record whose stored request is a dead letter.
inline constexpr std::string_view undelivered = "undelivered";
/// The state that the API reports for a request in progress. An `unknown` record with a scheduled background retry is
/// also reported as `in_flight`, because it needs no operator action.
inline constexpr std::string_view in_flight = "in_flight";
/// A value of the `state` filter that selects the records in the state `unknown` that have no operation ID.
inline constexpr std::string_view blocked = "blocked";
inline constexpr std::string_view state_names =
    "in_flight, unknown, blocked, undelivered, completed, not_replayable or tombstone";

/// Converts bytes to UTF-8 for JSON output. A value that is not valid UTF-8 is treated as Latin-1.
std::string as_utf8(std::string_view bytes);

/// Converts an RFC 3339 timestamp to Unix milliseconds, rounding up. Returns nullopt if `text` is not one.
std::optional<std::int64_t> parse_time(std::string_view text);

/// Returns the state name that the API reports. An `unknown` record that has a stored request is reported as
/// `undelivered` if the proxy has given up on delivery, and otherwise as `in_flight`.
std::string_view display_state(const core::Record& record, const RecordDetails& details);
/// Returns true if the value `name` of the `state` filter selects the record.
bool has_state(const core::Record& record, const RecordDetails& details, std::string_view name);
/// Returns true if the stored request is a dead letter whose last attempt may have been executed.
bool is_maybe_executed(const RecordDetails& details);
/// Returns true for an event that `order` has discarded. Its state is `not_replayable`, although it was not delivered.
bool is_discarded(const core::Record& record);

/// Returns what a release of the record would mean. The first value is `has_receipt`, `has_executed` or
/// `may_have_executed`, and `discards_request` can follow. `oncegate keys` and the console show one sentence for each.
std::vector<std::string_view> release_effects(const core::Record& record, const RecordDetails& details);
/// Returns the stored states that has_state() can accept for `name`, or an empty list if the name is invalid.
std::vector<core::State> stored_states(std::string_view name);

/// Serializes a record. Times are RFC 3339 timestamps. Header values that are not UTF-8 are treated as Latin-1.
std::string record_json(const core::Record& record, const RecordRoutes& routes, const RecordDetails& details,
                        const core::LogIdCodec& log_ids, Detail detail);

/// Loads the data associated with a record. Detail::summary skips the data that lists do not show.
Task<store::StoreResult<RecordDetails>> load_details(store::Store& store, const core::Record& record, Detail detail);

/// Loads the body of a completed record. Returns nullopt if it exceeds max_displayed_body or has been deleted.
Task<store::StoreResult<std::optional<std::string>>> load_body(store::Store& store, const core::Record& record);

}  // namespace oncegate::admin
