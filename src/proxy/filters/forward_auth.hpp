#pragma once
// Asks the route's authorisation service whether a request may pass (`authorize`): before its body is read, before the
// key is claimed and before anything is replayed (R38).

#include "async/task.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::proxy {

/// True: it may pass, also when the route asks nobody; what the service answered is then in `request.authorization`.
/// False: the service's refusal, or that it could not be asked, has been passed on to the client.
Task<bool> authorize(RequestContext& request);

/// The caller's own GET of `target` at the same upstream, by the route that it would take; nothing when there is none.
/// What the proxy fetches on a caller's behalf must not show more than that.
std::optional<RequestContext> own_get(const RequestContext& request, const std::string& target);

/// Whether the caller may make it: asked of that route's service, if it has one, whose answer is then in
/// `get.authorization`. Nothing is said to the client.
Task<bool> permits(RequestContext& get, std::string target);

}  // namespace oncegate::proxy
