#pragma once
// One request as an endpoint sees it, and what endpoints work with.

#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "config/config.hpp"
#include "core/record/log_id.hpp"
#include "http/message.hpp"
#include "store/store.hpp"
#include "telemetry/logger.hpp"
#include "telemetry/metrics.hpp"
#include "telemetry/recent_requests.hpp"

namespace oncegate::admin {

/// What the admin listener shows of the program, asked anew for each request. Called on the thread of its executor.
class Status {
 public:
    virtual ~Status() = default;
    /// Why no traffic should come: empty when ready.
    virtual std::vector<std::string> reasons_not_ready() const = 0;
    /// The configuration in force.
    virtual std::shared_ptr<const config::Config> config() const = 0;
};

/// All of it outlives every request.
struct Services {
    const Status& status;
    const telemetry::Metrics& metrics;
    store::Store& store;  ///< of the admin's own io_context; what it withdraws, this process forgets at once
    telemetry::Logger& log;
    const core::LogIdCodec& log_ids;  ///< names keys as the access log does
    const telemetry::RecentRequests& recent;
};

struct Request {
    const Services& services;
    const http::RequestHead& head;
    std::string_view path_parameter;  ///< what stands in the path where the endpoint has `{}`
    std::string_view body;
    std::string_view peer;  ///< the caller's address
};

/// The parameters of the query, decoded, in their order.
std::vector<std::pair<std::string, std::string>> query_parameters(const http::RequestHead& head);

}  // namespace oncegate::admin
