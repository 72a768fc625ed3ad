#pragma once
// Records for people on a terminal. What others wrote (routes, headers, bodies) is shown without control characters:
// some of them make terminals do things.

#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <string>

namespace oncegate::cli {

/// A line a record, below a line of headings.
std::string format_table(const boost::json::array& records);

/// One record with all that is known of it, its response last.
std::string format_record(const boost::json::object& record);

}  // namespace oncegate::cli
