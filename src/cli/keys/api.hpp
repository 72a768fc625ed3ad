#pragma once
// The admin API requests and responses that several `oncegate keys` commands share.

#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <cstddef>
#include <string>
#include <string_view>

#include "cli/admin_client.hpp"
#include "cli/keys/options.hpp"

namespace oncegate::cli {

std::string url_encode(const std::string& text);

/// Returns a string member, or an empty string if the member is missing or has another type.
std::string string_at(const boost::json::object& object, std::string_view name);

/// Returns the body of a successful response. Throws BadInput or AdminUnreachable for any other response.
boost::json::object parse_response(const AdminReply& reply);

/// Adds the values of --reason, --actor and --allow-duplicate to the body of a request that changes records.
boost::json::object change_body(const KeysOptions& options, boost::json::object body = {});

struct RecordListing {
    boost::json::array records;
    /// The same records, separated by commas, as the server sent them. Serializing `records` could round the numbers
    /// in a recovery point.
    std::string text;
    std::string next;  ///< the cursor from which to continue, or empty at the end
};

/// Fetches pages, starting at `cursor`, until it has `limit` matching records or reaches the end. Throws BadInput if
/// the filter is invalid, or names a route that is not configured and has no records.
RecordListing fetch_records(const AdminClient& admin, const KeysFilter& filter, std::size_t limit,
                            const std::string& cursor = {});

}  // namespace oncegate::cli
