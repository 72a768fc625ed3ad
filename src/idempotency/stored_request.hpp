#pragma once
// Requests that are stored with their records, so that the proxy can send them later (`completer`, `delivery: async`).

#include "idempotency/identity.hpp"
#include "store/operation.hpp"

namespace oncegate::idempotency {

/// The maximum body size of a stored request. A larger body would delay other operations in the same transaction.
inline constexpr std::uint64_t max_stored_request_bytes = 8ULL << 20;

/// Encodes the request for storage, so that the proxy can send it in the background. Returns null if the body exceeds
/// max_stored_request_bytes. The proxy cannot resend such a request, so any retry must come from the client.
Result<std::shared_ptr<const store::StoredRequest>, proxy::Rejection> make_stored_request(
    const proxy::RequestContext& request, http::RequestHead head, const RequestIdentity& identity,
    const proxy::BufferedBody& body);

}  // namespace oncegate::idempotency
