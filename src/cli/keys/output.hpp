#pragma once
// Formats records for a terminal. Clients choose paths and labels, so control characters are escaped. They could
// otherwise inject terminal commands, forge rows or reorder the text.

#include <array>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <cstddef>
#include <set>
#include <string>
#include <string_view>

#include "core/record/record.hpp"

namespace oncegate::cli {

/// Formats a table of records in parts, so that a search can print its matches as it finds them.
class RecordTable {
 public:
    /// Returns one row per record, after a heading row in the first call. A column never becomes narrower.
    std::string format(const boost::json::array& records);

 private:
    static constexpr std::size_t columns = 8;
    std::array<std::size_t, columns> widths_{};
    std::set<std::string> hosts_;
    bool has_heading_ = false;
};

/// Converts "2026-01-31T12:00:00.250Z" to "2026-01-31 12:00:00".
std::string display_time(std::string text);

/// Returns a warning that a filter could not test `count` records, or an empty string if `count` is 0.
std::string unreadable_warning(std::size_t count);

/// Returns a warning about those of `records` that match a filter only in the beginning of a value, if there are any.
std::string partial_match_warning(const boost::json::array& records);

/// Returns a line with the instances of a group of unknown outcomes, or an empty string if the API lists none.
std::string format_instances(const boost::json::object& incident);

/// Escapes the control characters of `text`, which must be valid UTF-8.
std::string printable(std::string_view text);

/// Formats a label as the table does. Both arguments must be valid UTF-8.
std::string format_label(std::string_view name, std::string_view value);

/// Returns true if the record's request is readable, and neither the record nor its route has a label.
bool lacks_label(const boost::json::object& record);

inline constexpr std::string_view evidence_advice =
    "Only the service's data can show that a request did not execute. A missing log line does not show it.\n";

inline constexpr const char* label_advice =
    "To identify future requests, add a label to the route's idempotency section, such as "
    "record: { labels: { order: json:/order_id } }";

/// Formats the details of one record, followed by its response.
std::string format_record(const boost::json::object& record);

/// Formats the status, fields and body of a response.
std::string format_response(const core::StoredResponse& response);

/// Formats the response of `GET /v1/report`.
std::string format_report(const boost::json::object& report);

}  // namespace oncegate::cli
