#pragma once
// A routed request, with the configuration and telemetry that its handler needs.

#include "http/routing/upgrade.hpp"
#include "proxy/config_snapshot.hpp"
#include "proxy/downstream.hpp"
#include "proxy/process_context.hpp"

namespace oncegate::proxy {

struct RequestContext {
    ProcessContext& process;
    const WorkerConfig& worker_config;
    Downstream& client;
    telemetry::RequestInfo& info;
    std::size_t route_index;
    const config::Route& route = worker_config.config().routes[route_index];
    http::Fields response_fields = {};                         ///< Headers that the proxy adds to the response.
    std::optional<http::Fields> authorization = std::nullopt;  ///< The response fields of the authorization service.

    const http::RequestHead& head() const { return client.request(); }
    const ConfigSnapshot& snapshot() const { return worker_config.snapshot(); }
    const config::Config& config() const { return worker_config.config(); }
    const config::Server& server() const { return config().server; }
    const config::Upstream& upstream() const { return config().upstreams[route.upstream]; }
    telemetry::Metrics::Route& metrics() const { return snapshot().route_metrics(route_index); }

    /// Sends `rejection` and records it as the outcome.
    Task<void> reject(Rejection rejection) const;
    /// Logs a rate-limited warning that starts with `subject` and the route name.
    void warn(std::string_view subject, std::string_view message) const;

    enum class Origin : std::uint8_t { client, subrequest };
    /// Returns the request head to forward, with forwarding, trace and authorization headers and the route's edits.
    /// With `host: upstream`, Host is omitted until a server is selected. A subrequest may target another route, so
    /// client-supplied values are removed for the authorization headers of all routes.
    http::RequestHead upstream_head(http::Upgrade upgrade = http::Upgrade::drop, Origin origin = Origin::client) const;
    /// Returns the request trailers that may be forwarded. The body must have been read.
    http::Fields upstream_trailers() const;
    /// Replaces the fields that the route's authorization service manages with the values that it returned.
    void add_auth_headers(http::Fields& fields) const;
    /// Applies the route's response header edits and adds `response_fields`. These changes are not recorded.
    void edit_response(http::ResponseHead& head) const;
};

}  // namespace oncegate::proxy
