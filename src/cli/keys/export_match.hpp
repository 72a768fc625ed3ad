#pragma once
// Lists the records of a route, and compares them with the service's export by means of core::settle().

#include <boost/json/array.hpp>
#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "cli/admin_client.hpp"
#include "cli/keys/api.hpp"
#include "core/export/settlement.hpp"

namespace oncegate::cli {

/// The arrays of records are in the order of time, and have the form of the admin API.
struct ExportMatch {
    core::Settlement settlement;
    boost::json::array executed;         ///< The records that have their line.
    std::vector<std::string> responses;  ///< The response of each of them.
    boost::json::array releasable;
    /// The records about which the export proves nothing, each with only `id`, `key_hash` and `detail`.
    boost::json::array ambiguous;
    /// The records without a line that the export is not shown to cover, and the reasons.
    boost::json::array uncovered;
    std::vector<std::string> coverage_gaps;
    std::size_t unreadable = 0;  ///< The number of records that may belong to the route, but were not listed.
};

/// Compares the records since `start_ms`. Throws BadInput if the export is invalid or incomplete, or if the operator
/// must name an endpoint.
ExportMatch match_export(const AdminClient& admin, const KeysOptions& options, std::int64_t start_ms);

/// Returns the noun for the records that the command settles, such as "blocked record".
std::string selected_noun(const KeysOptions& options);

/// Returns one indented line for each of the other endpoints, with its option and its number of records.
std::string format_other_endpoints(const core::Settlement& settlement, const KeysOptions& options);

}  // namespace oncegate::cli
