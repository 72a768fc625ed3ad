#pragma once
// A record as operators see it: JSON of a documented shape (config/README.md). Its owner token is not in it, nor is the
// key, which is not stored.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "admin/api/request.hpp"
#include "async/task.hpp"
#include "core/record/record.hpp"
#include "store/store.hpp"

namespace oncegate::admin {

/// A larger body is not shown.
inline constexpr std::uint64_t shown_body_max = 8ULL << 20;

enum class Shown : std::uint8_t {
    in_a_list,  ///< without headers and body
    whole,
};

/// What is known of a record beside itself.
struct Beside {
    std::optional<store::DeliveryStatus> request;  ///< kept, to be sent again without its client
    std::optional<store::Checkpoint> checkpoint;   ///< how far its upstream has come
    std::optional<std::string> body;               ///< of its response; nothing when that is larger than shown_body_max
};

/// Of a record whose outcome is unknown and whose kept request was given up: a state of its own for operators.
inline constexpr std::string_view undelivered = "undelivered";
/// While the proxy still means to send the kept request by itself, nobody else has to do anything: that is in flight.
inline constexpr std::string_view in_flight = "in_flight";
inline constexpr std::string_view state_words =
    "in_flight, unknown, undelivered, completed, not_replayable and tombstone";

/// RFC 3339, in UTC.
std::string time_text(std::int64_t unix_ms);

std::string_view word(core::State state);
std::string_view state_of(const core::Record& record, const Beside& beside);
/// Whether the request that is kept was given up although its last attempt may have been executed.
bool is_perhaps_executed(const Beside& beside);
/// The states of the store among which those called so are found by state_of(); empty: there is no such word.
std::vector<core::State> states_called(std::string_view word);

/// Pure. Times are RFC 3339; bytes of a header that are no UTF-8 are read as Latin-1.
std::string record_json(const core::Record& record, const Beside& beside, const core::LogIdCodec& log_names,
                        Shown shown);

/// `{"name":...,"state":...}`, or null.
std::string recovery_point_json(const std::optional<store::Checkpoint>& checkpoint);

/// Asks the store for what is beside the record. A list leaves out what is of no use there.
Task<store::StoreResult<Beside>> look_beside(store::Store& store, const core::Record& record, Shown shown);

/// The whole body of a completed record; nothing when it is larger than shown_body_max, or the record has gone.
Task<store::StoreResult<std::optional<std::string>>> body_of(store::Store& store, const core::Record& record);

}  // namespace oncegate::admin
