#pragma once
// The parts of forwarding that differ for a pass-through gRPC call. Either side of a streaming call may be silent for a
// long time, so the call has one idle timeout for both directions.

#include "proxy/upstream_request.hpp"

namespace oncegate::proxy {

/// Returns true if the request is a gRPC call that can stream in both directions.
bool is_streamed_call(const RequestContext& request);

/// Awaits `work`, which forwards the call through `upstream`. Cancels `upstream` as soon as the client cancels the
/// call, or if the request is still open and neither side has sent data for `timeouts.body_idle`.
Task<Result<void, core::Failure>> watch_call(RequestContext& request, UpstreamRequest& upstream,
                                             Task<Result<void, core::Failure>> work);

/// Like UpstreamRequest::read(), but does not time out while the request is still open. Use it inside watch_call().
Task<Result<codec::BodyPart, core::Failure>> read_call_response(const RequestContext& request,
                                                                UpstreamRequest& upstream);

/// Ends a response that has already started with trailers that report `failure`, or the client's own error.
Task<void> fail_call(RequestContext& request, const UpstreamRequest& upstream, const core::Failure& failure);

}  // namespace oncegate::proxy
