#pragma once
// Additional GET requests that the proxy makes on behalf of a client: to authorize a request (`authorize`), to find out
// whether an earlier attempt was executed (`ask.get`), or to fetch a resource's current state (`replay.mode: refresh`).
// proxy/filters/cors sends its OPTIONS requests in the same way.

#include "proxy/request_context.hpp"
#include "upstream/fetch.hpp"

namespace oncegate::proxy {

using SubrequestResult = Result<codec::BufferedResponse, upstream::FetchError>;

/// Builds a GET request for `target` from the client's end-to-end headers, including its credentials. Headers that
/// describe the request body or make the request conditional are removed. The route's `rewrite` applies to `target`.
http::RequestHead make_subrequest(const RequestContext& request, std::string target);

/// Routes a GET of `target` as if the client had sent it, so that the same access rules apply to the subrequest.
/// Returns nullopt if the client would be rejected, or if routing::accepts_subrequest() is false for the route.
std::optional<RequestContext> route_subrequest(const RequestContext& request, const std::string& target);

/// Sends `head` to the upstream with index `upstream` and adds the call to `timings`. See upstream::fetch() for
/// `restart_wait`. If `pool` is not null, it replaces the upstream's usual pool.
Task<SubrequestResult> subrequest(const RequestContext& request, std::size_t upstream, http::RequestHead head,
                                  codec::FetchLimits limits, telemetry::Timings& timings,
                                  std::optional<codec::Timeout> restart_wait = {}, upstream::Pool* pool = nullptr);
/// Sends `head` to the route's upstream with the route's timeouts.
Task<SubrequestResult> subrequest(const RequestContext& request, http::RequestHead head);

}  // namespace oncegate::proxy
