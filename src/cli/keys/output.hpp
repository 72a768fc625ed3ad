#pragma once
// Formats records for a terminal. Clients choose paths and labels, so control characters are escaped. They could
// otherwise inject terminal commands, forge rows or reorder the text.

#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <string>

namespace oncegate::cli {

/// Formats a table with a heading row and one row per record.
std::string format_table(const boost::json::array& records);

/// Formats the details of one record, followed by its response.
std::string format_record(const boost::json::object& record);

/// Formats the response of `GET /v1/report`.
std::string format_report(const boost::json::object& report);

}  // namespace oncegate::cli
