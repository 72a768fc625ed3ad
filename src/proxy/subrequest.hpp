#pragma once
// GET requests that the proxy makes on behalf of a client: authorization, outcome probes and refreshed replays.

#include "proxy/request_context.hpp"
#include "upstream/fetch.hpp"

namespace oncegate::proxy {

using SubrequestResult = Result<codec::BufferedResponse, upstream::FetchError>;

/// Returns a GET of `target` with the client's end-to-end fields, including its credentials, but without the fields
/// that describe its body or set conditions.
http::RequestHead make_subrequest(const RequestContext& request, std::string target);

/// Returns the context that the client's own GET of `target` would have, or nullopt unless a route of the same upstream
/// matches. A subrequest must not reveal more than that request would.
std::optional<RequestContext> route_subrequest(const RequestContext& request, const std::string& target);

/// Sends `head` to the upstream with index `upstream` and adds the call to `timings`.
Task<SubrequestResult> subrequest(const RequestContext& request, std::size_t upstream, http::RequestHead head,
                                  codec::FetchLimits limits, telemetry::Timings& timings);
/// Sends `head` to the route's upstream with that upstream's timeouts.
Task<SubrequestResult> subrequest(const RequestContext& request, http::RequestHead head);

}  // namespace oncegate::proxy
