#pragma once
// A routed request, with the configuration and telemetry that its handler needs.

#include "http/routing/connection_options.hpp"
#include "proxy/config_snapshot.hpp"
#include "proxy/downstream.hpp"
#include "proxy/process_context.hpp"

namespace oncegate::proxy {

/// The largest buffered request body that stays in memory, and the largest response to a subrequest.
inline constexpr std::size_t max_memory_body_bytes = 1U << 20;

/// What is needed to forward a request. It does not require a client, so background work has one too.
struct RouteContext {
    ProcessContext& process;
    const WorkerConfig& worker_config;
    const http::RequestHead& request_head;
    telemetry::RequestInfo& info;
    std::size_t route_index;
    Downstream* downstream = nullptr;  ///< The client, or null in the background.
    const config::Route& route = worker_config.config().routes[route_index];
    /// Read before any `key_hash` is computed, because the secret can change during the request.
    const bool has_shared_log_ids = process.log_ids.is_shared();
    /// The part of `timeouts.connect` that was spent waiting for a restart of the upstream, before an identity lookup.
    codec::Timeout restart_waited{};

    /// Returns the ID that a client can quote to find its record, or an empty string if there is none.
    std::string reference() const { return has_shared_log_ids ? info.key_hash : std::string(); }
    const http::RequestHead& head() const { return request_head; }
    const ConfigSnapshot& snapshot() const { return worker_config.snapshot(); }
    const config::Config& config() const { return worker_config.config(); }
    const config::Server& server() const { return config().server; }
    const config::Upstream& upstream() const { return config().upstreams[route.upstream]; }
    codec::Timeout response_timeout() const { return route.response_timeout.value_or(upstream().timeouts.response); }
    codec::Timeout body_idle() const { return route.body_idle.value_or(server().timeouts.body_idle); }
    telemetry::Metrics::Route& metrics() const { return *snapshot().route(route_index).counts; }

    /// Returns an empty account for resources that can outlive the request. It belongs to the request's client.
    async::Account new_account() const { return {process.budget, client_id()}; }
    async::ClientId client_id() const {
        return downstream != nullptr ? downstream->account().client() : async::ClientId();
    }
    /// Counts a refusal for lack of `resource`, and returns the 503 error for it.
    Rejection refuse(async::Resource resource) const;

    /// Logs a rate-limited warning that starts with `subject` and the route name.
    void warn(std::string_view subject, std::string_view message) const;
    /// Must be called for each upstream response before it is recorded or sent. See CorsHeaders::mark_if_private().
    void mark_if_private(http::Fields& fields) const;
    /// Returns the request trailers that may be forwarded. The client's body must have been read.
    http::Fields upstream_trailers() const;
};

/// A request whose client waits for the response.
struct RequestContext : RouteContext {
    RequestContext(ProcessContext& process_context, const WorkerConfig& config, Downstream& from,
                   telemetry::RequestInfo& request_info, std::size_t index)
        : RouteContext{process_context, config, from.request(), request_info, index, &from}, client(from) {}

    Downstream& client;
    http::Fields response_fields;               ///< Headers that the proxy adds to the response.
    std::optional<http::Fields> authorization;  ///< The response fields of the authorization service.
    /// The hash of the signed content without its timestamp. Set only after the signature has been verified.
    std::optional<base::Digest> signed_payload;

    /// Sends the error response for `rejection` and sets the request's outcome for logs and metrics.
    Task<void> reject(Rejection rejection) const;
    /// Counts and logs a request that has an idempotency key but is forwarded without deduplication.
    void report_unprotected() const;

    /// Returns the values from which a scope is read, except for JWT claims. The result refers to this object and to
    /// `subject`, which receives the identity of the client's certificate.
    core::ScopeSource scope_source(std::string& subject) const;

    enum class Origin : std::uint8_t { client, subrequest };
    /// Returns the request head to send to the upstream. Adds forwarding, trace and authorization headers and applies
    /// the route's `rewrite` and `request_headers` settings. With `host: upstream`, Host is omitted until a server is
    /// selected.
    ///
    /// With Origin::subrequest, also removes the client's values for headers that any route lists in
    /// `authorize.forward`. The subrequest may match another route, and the client must not be able to forge that
    /// route's identity headers.
    http::RequestHead upstream_head(http::Upgrade upgrade = http::Upgrade::drop, Origin origin = Origin::client) const;
    /// Returns the client's head with the authorization service's values for the headers in `authorize.forward`, or
    /// nullopt if the route lists none.
    std::optional<http::RequestHead> authorized_head() const;
    /// Applies the route's `rewrite` setting to an origin-form target. A target outside `rewrite.prefix` is unchanged.
    void rewrite_target(std::string& target) const;
    /// Removes the other spellings of the headers that the route checks, replaces the headers listed in
    /// `authorize.forward` with the values that the authorization service returned, and applies the route's
    /// `request_headers` settings.
    void edit_request(http::Fields& fields) const;
    /// Applies the route's `response_headers` settings and adds `response_fields`. The changes affect only the response
    /// sent to the client, not the copy that is stored for replays.
    void edit_response(http::ResponseHead& head) const;
};

}  // namespace oncegate::proxy
