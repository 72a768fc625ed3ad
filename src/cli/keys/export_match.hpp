#pragma once
// Compares the records of a route with the service's export. It does no I/O.

#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <cstddef>
#include <cstdint>
#include <string>
#include <unordered_map>
#include <vector>

#include "cli/keys/service_export.hpp"

namespace oncegate::cli {

/// What the comparison needs of a record in any state. A day's records would not fit in memory as JSON.
struct ListedRecord {
    enum class Kind : std::uint8_t {
        blocked,
        running,    ///< In flight without receipts or a stored request, so it can become blocked.
        succeeded,  ///< Completed with a 2xx response, so the service must have its operation.
        other,
    };

    /// `record` is from a listing of the admin API.
    ListedRecord(const boost::json::object& record, const std::string& label_name);

    Kind kind = Kind::other;
    std::string created_at;       ///< These timestamps sort in time order.
    std::string label;            ///< Empty if the record has no such label.
    bool is_exact = false;        ///< The result of core::exact_label() is not empty.
    boost::json::object details;  ///< The whole record, if it is blocked.
};

/// The listed records by their ID, because a listing can repeat a record.
using ListedRecords = std::unordered_map<std::string, ListedRecord>;

struct ExportMatch {
    /// The blocked records that have a line, and the response of each. All lists of records are in the order of time.
    boost::json::array resolvable;
    std::vector<std::string> responses;
    /// The blocked records about which the export proves nothing, each with `id`, `key_hash` and `detail`.
    boost::json::array ambiguous;
    boost::json::array unlisted;  ///< The other blocked records, which have no line.

    std::size_t checked = 0;           ///< The number of successful records that must have a line.
    std::vector<std::string> missing;  ///< The labels of those that have none, which makes the export incomplete.
    std::size_t unused_lines = 0;      ///< The number of lines without a blocked record.
    std::vector<std::string> running;  ///< The creation times of the records that can still become blocked.
};

ExportMatch match_export(const ServiceExport& listed, const ListedRecords& records, const std::string& label_name);

}  // namespace oncegate::cli
