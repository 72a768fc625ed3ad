#pragma once
// External authorization (`authorize`). It runs before the body is read, a key is claimed or a response is replayed.

#include "proxy/request_context.hpp"

namespace oncegate::proxy {

/// Asks the route's authorization service, if it has one, and stores the response fields in `request.authorization`.
/// If `subrequest_target` is not empty, the query is about a GET of that target by the same client.
Task<Result<void, Rejection>> authorize(RequestContext& request, std::string_view subrequest_target = {});

}  // namespace oncegate::proxy
