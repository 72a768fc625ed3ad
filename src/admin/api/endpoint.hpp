#pragma once
// What an admin endpoint receives and returns: the request, the services, and JSON and error responses.

#include <boost/json/object.hpp>
#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "config/config.hpp"
#include "core/record/log_id.hpp"
#include "http/message.hpp"
#include "observe/table.hpp"
#include "store/operation.hpp"
#include "store/store.hpp"
#include "telemetry/logger.hpp"
#include "telemetry/metrics.hpp"
#include "telemetry/recent_requests.hpp"

namespace oncegate::admin {

class TrafficHistory;

/// The progress and the messages of a reload that SIGHUP has started.
struct Reload {
    enum class State : std::uint8_t { running, succeeded, failed };

    std::chrono::steady_clock::time_point started_at;  ///< Precedes the reading of the configuration.
    State state = State::running;
    std::vector<std::string> warnings{};
    std::vector<std::string> errors{};
};

/// Provides the current server state to each admin request. Called on the admin listener's thread.
class Status {
 public:
    virtual ~Status() = default;
    /// Returns the reasons why the server cannot accept traffic, or an empty list if it is ready.
    virtual std::vector<std::string> reasons_not_ready() const = 0;
    /// Returns the active configuration.
    virtual std::shared_ptr<const config::Config> config() const = 0;
    /// Returns the absolute path of the configuration file, or an empty string if the process has none.
    virtual std::string config_file() const { return {}; }
    /// Returns the latest reload, or nullopt if there has been none.
    virtual std::optional<Reload> last_reload() const { return std::nullopt; }
    /// Returns true if the process that made the record's latest attempt is known to have ended.
    virtual bool has_no_owner(const core::Record&) const { return false; }
};

/// The dependencies of the endpoints. They must outlive all requests.
struct Services {
    const Status& status;
    const telemetry::Metrics& metrics;
    /// The store client for the admin thread. Deleting a record through it also removes the record from this process's
    /// response cache immediately.
    store::Store& store;
    telemetry::Logger& log;
    const core::LogIdCodec& log_ids;  ///< Produces the same key_hash values as the access log.
    const telemetry::RecentRequests& recent;
    const TrafficHistory& history;
    const observe::WriteTable& writes;
};

/// The sender of a request.
struct Operator {
    std::string token_name{};  ///< Empty if no token is configured, or if the endpoint needs none.
    config::AdminRole role = config::AdminRole::metrics;
};

struct Request {
    const Services& services;
    const http::RequestHead& head;
    std::string_view path_parameter;  ///< The segment that matched `{}` in the endpoint's path.
    std::string_view body;
    std::string_view peer;  ///< The caller's address.
    const Operator& sender;
};

/// Returns the decoded query parameters in order.
std::vector<std::pair<std::string, std::string>> query_parameters(const http::RequestHead& head);

struct Response {
    int status = 200;
    std::string content_type = "text/plain; charset=utf-8";
    std::string body{};
    http::Fields fields{};  ///< Sent in addition to the headers common to all admin responses.
};

/// Returns a JSON response. `text` is already serialized.
Response json_text_response(std::string text);
Response json_response(const boost::json::object& body, int status = 200);

/// Returns a problem document (RFC 9457) with a human-readable `detail` and additional header `fields`.
Response problem(int status, std::string_view detail, http::Fields fields = {});

/// Returns the 403 response for a request that needs `role`.
Response insufficient_role(const Operator& sender, config::AdminRole role);

enum class StoreAccess : std::uint8_t { read, write };

/// Converts a store error to a 503 response if a retry can succeed, and otherwise to a 500. The response includes the
/// store's error message, so it must be sent only to operators. It says whether a write may have been applied.
Response problem(const store::StoreError& error, StoreAccess access = StoreAccess::read);

}  // namespace oncegate::admin
