#pragma once
// A record as operators see it: JSON of a documented shape (config/README.md). Its owner token is not in it, nor is the
// key, which is not stored.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include <boost/json/object.hpp>
#include "async/task.hpp"
#include "core/record/log_id.hpp"
#include "core/record/record.hpp"
#include "store/store.hpp"

namespace oncegate::admin {

/// A larger body is not shown.
inline constexpr std::uint64_t displayed_body_max = 8ULL << 20;

enum class Detail : std::uint8_t {
    summary,  ///< without headers and body
    full,
};

/// What is known of a record beside itself.
struct RecordDetails {
    std::optional<store::DeliveryStatus> request;  ///< kept, to be sent again without its client
    std::optional<store::Checkpoint> checkpoint;   ///< how far its upstream has come
    std::optional<std::string> body;  ///< of its response; nothing when that is larger than displayed_body_max
};

/// Of a record whose outcome is unknown and whose kept request was given up: a state of its own for operators.
inline constexpr std::string_view undelivered = "undelivered";
/// While the proxy still means to send the kept request by itself, nobody else has to do anything: that is in flight.
inline constexpr std::string_view in_flight = "in_flight";
inline constexpr std::string_view state_names =
    "in_flight, unknown, undelivered, completed, not_replayable and tombstone";

/// RFC 3339, in UTC.
std::string format_time(std::int64_t unix_ms);

std::string_view to_string(core::State state);
std::string_view state_of(const core::Record& record, const RecordDetails& details);
/// Whether the request that is kept was given up although its last attempt may have been executed.
bool is_maybe_executed(const RecordDetails& details);
/// The states of the store among which those called so are found by state_of(); empty: there is no such word.
std::vector<core::State> stored_states(std::string_view to_string);

/// Pure. Times are RFC 3339; bytes of a header that are no UTF-8 are read as Latin-1.
std::string record_json(const core::Record& record, const RecordDetails& details, const core::LogIdCodec& log_ids,
                        Detail detail);

/// Serializes a non-empty object and adds `recovery_point`, which is `{"name":...,"state":...}` or null. The state is
/// copied as text, because parsing it could change its numbers.
std::string with_recovery_point(const boost::json::object& object, const std::optional<store::Checkpoint>& checkpoint);

/// Asks the store for what is beside the record. A list leaves out what is of no use there.
Task<store::StoreResult<RecordDetails>> load_details(store::Store& store, const core::Record& record, Detail detail);

/// The whole body of a completed record; nothing when it is larger than displayed_body_max, or the record has gone.
Task<store::StoreResult<std::optional<std::string>>> load_body(store::Store& store, const core::Record& record);

}  // namespace oncegate::admin
