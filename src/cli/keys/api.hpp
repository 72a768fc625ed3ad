#pragma once
// The options of `oncegate keys`, and the admin API requests and responses that several of its commands share.

#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <cstddef>
#include <functional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <vector>

#include "cli/admin_client.hpp"

namespace oncegate::cli {

/// Thrown for invalid arguments or a request that the admin API rejects. The command then exits with code 1.
using BadInput = std::invalid_argument;

/// The filter of `GET /v1/records`. The admin API validates the values.
struct KeysFilter {
    std::vector<std::string> states;
    std::string route;
    std::string since;
    std::string until;
    std::string reason;
    std::string request_id;
    std::vector<std::string> labels;  ///< Each in the form NAME=VALUE.
    std::vector<std::string> statuses;
    std::string path;
    std::string search;  ///< The parameter `q`. Only `keys list` sets it, because it is too wide for a change.
    /// If not empty, only the records with these IDs or references. fetch_records() applies this condition itself.
    std::vector<std::string> ids;

    friend bool operator==(const KeysFilter&, const KeysFilter&) = default;
};

struct KeysOptions {
    std::string admin_url;  ///< URL of the admin API. If empty, the address in `config_file` or the default is used.
    std::string token_file;
    std::string config_file;
    bool json = false;  ///< Print JSON instead of text.

    // A single record is identified by its ID, or by `filter.route`, its scope and its idempotency key.
    std::string id;
    std::vector<std::string> scope;  ///< --scope arguments, such as "caller=Bearer ..."
    std::vector<std::string> key;    ///< The idempotency key; one value per part if the key has several parts.

    KeysFilter filter;
    bool all = false;  ///< Select records without a filter or scope.
    std::string cursor;
    std::size_t limit = 100;

    bool dry_run = false;
    std::string confirm;           ///< The confirmation value that a dry run printed.
    bool allow_duplicate = false;  ///< Also redeliver requests that the upstream may already have executed.
    bool out_of_order = false;     ///< Also redeliver events that a newer one has passed.

    // Why a record is being changed and by whom. The server logs both values for auditing.
    std::string reason;
    std::string actor;  ///< Empty for the current user.

    // The HTTP response that `keys resolve` stores in the record, to be replayed when the client retries.
    std::string status;                ///< With `export_file`, it selects recorded errors instead.
    std::vector<std::string> headers;  ///< Response headers, each in the form "Name: value".
    std::vector<std::string> trailers;
    std::string body;
    std::string body_file;

    // `keys resolve --from` takes the responses from the service's export instead.
    std::string export_file;
    std::string label_name;  ///< The label that is compared with the lines of the export.
    std::string endpoint;    ///< The endpoint that the export describes, such as "POST /orders/*/pay".
};

/// Returns a text such as "2 records".
std::string plural(std::size_t count, std::string_view noun);

std::string url_encode(const std::string& text);

/// Returns a string member, or an empty string if the member is missing or has another type.
std::string string_at(const boost::json::object& object, std::string_view name);

/// Thrown if the admin listener reports a server error, so its address is not the cause.
struct AdminFailure : AdminUnreachable {
    using AdminUnreachable::AdminUnreachable;
};

/// Returns the body of a successful response. Throws BadInput or AdminUnreachable for any other response.
boost::json::object parse_response(const AdminReply& reply);

/// Adds the values of --reason, --actor and the flags of a redelivery to the body of a request that changes records.
boost::json::object change_body(const KeysOptions& options, boost::json::object body = {});

/// Returns the response of `GET /v1/incidents`.
boost::json::object fetch_incidents(const AdminClient& admin, const KeysFilter& filter);

struct RecordListing {
    boost::json::array records;
    std::string next;            ///< The cursor from which to continue, or empty at the end.
    std::size_t unreadable = 0;  ///< The number of records that the filter could not test.
};

/// The listing omits the records that the handler removes from the page.
using PageHandler = std::function<void(boost::json::array& records)>;

/// Fetches pages, starting at `cursor`, until it has `limit` matching records or reaches the end. Throws BadInput if
/// the filter is invalid, or names a route that is not configured and has no records. Passes each page
/// that has matches to `on_page`. If standard error is a terminal, it shows how far back the search has come.
RecordListing fetch_records(const AdminClient& admin, const KeysFilter& filter, std::size_t limit,
                            const std::string& cursor = {}, const PageHandler& on_page = {});

}  // namespace oncegate::cli
