#pragma once
// One request on its way through the proxy, as every handler of it sees it. Lives in the session's frame.

#include <string>

#include "async/task.hpp"
#include "config/config.hpp"
#include "http/routing/header_edits.hpp"
#include "http/routing/upgrade.hpp"
#include "proxy/downstream.hpp"
#include "proxy/worker.hpp"
#include "telemetry/request_info.hpp"
#include "upstream/pool.hpp"

namespace oncegate::proxy {

struct RequestContext {
    Worker& worker;
    const WorkerConfig& generation;
    Downstream& client;
    telemetry::RequestInfo& report;
    std::size_t route_index;
    const config::Route& route;
    http::Fields own_fields = {};                              ///< the proxy's own on the answer, beside the marker
    std::optional<http::Fields> authorization = std::nullopt;  ///< what the authorisation service answered

    const http::RequestHead& head() const { return client.request(); }
    const config::Server& server() const { return generation.config().server; }
    const config::Upstream& upstream() const { return generation.config().upstreams[route.upstream]; }
    upstream::Pool& pool() const { return generation.pool(route.upstream); }
    telemetry::Metrics::Route& counts() const { return generation.shared().route_counts(route_index); }

    /// Counts how long the upstream took to answer, as noted in the report.
    void note_upstream_answer() const {
        generation.shared().upstream(route.upstream).counts->duration.observe(report.upstream.total);
    }

    /// A problem as this route's clients get it: by the policy's templates, or as a problem document.
    core::ProblemResponse render(const core::Problem& problem) const;

    /// Answers with a problem and notes what became of the request.
    Task<void> refuse(core::Problem problem, telemetry::Outcome outcome);

    /// Tells the operator, not the client, what went wrong with the upstream, and counts it. `what` names the server.
    void note_upstream_failure(telemetry::Metrics::Failure kind, std::string_view what) const;

    /// Who sends what goes to the upstream: the client, or the proxy by itself, on the client's behalf.
    enum class Sender : std::uint8_t { client, proxy };

    /// The head that goes to the upstream: hop-by-hop fields gone, forwarding fields and trace context added, what the
    /// authorisation service said put in, then the route's edits made. Host is missing where it is the server's own
    /// (addressed_to()). What the proxy sends may be none of this route's, so that no field of the client goes along by
    /// which the authorisation service of any route speaks.
    http::RequestHead upstream_head(http::Upgrade upgrade = http::Upgrade::drop, Sender sender = Sender::client) const;

    /// Puts what the route's authorisation service said in the place of what stands under its names.
    void put_authorized(http::Fields& fields) const;

    /// Takes the client's fields away under the names that the route's edits or the authorisation service speak for, in
    /// every spelling: of a head before those are put there, and of trailers.
    void drop_overruled(http::Fields& fields) const;

    /// The route's edits of what the upstream answered, and the proxy's own fields. Never on what is stored, which is
    /// replayed under the edits of its day; nor on the proxy's own problems.
    void edit(http::ResponseHead& head) const {
        http::apply(route.response_headers, head.fields);
        for (const auto field : own_fields) head.fields.set(field.name, field.value);
    }
};

/// `head` with a Host field where it has none: with `host: upstream`, and because an HTTP/1.0 client need not send one
/// while the upstream gets HTTP/1.1 (RFC 9112 §3.2).
http::RequestHead addressed_to(http::RequestHead head, const base::Endpoint& server);

/// A problem as clients of `route` get it; null: no route is known, it is a problem document.
core::ProblemResponse render(const core::Problem& problem, const config::Route* route, const Downstream& client);

/// The built-in policy page as `client` reaches it.
std::string built_in_policy_page(const Downstream& client);

/// The outcome label that goes with a refusal.
telemetry::Outcome outcome_of(core::ProblemKind kind);

/// Sends the client the default problem response for `kind`.
Task<void> refuse(RequestContext& request, core::ProblemKind kind);

}  // namespace oncegate::proxy
