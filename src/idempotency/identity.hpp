#pragma once
// Extracts the idempotency key, its scope and the credentials from a request, and derives the record ID.

#include "core/record/record.hpp"
#include "core/record/scope.hpp"
#include "idempotency/engine.hpp"
#include "proxy/buffered_body.hpp"

namespace oncegate::idempotency {

struct RequestIdentity {
    core::RecordId id{};
    std::string key;
    std::vector<core::ScopeValue> scope;
    std::optional<base::Digest> credentials;    ///< nullopt if the scope holds a verified identity
    std::optional<boost::json::object> claims;  ///< the verified JWT claims, if any
};

/// Returns the request's idempotency key, scope and record ID, and sets `key_hash` for the logs. Returns nullopt if the
/// key is optional and missing. Reads `body` only if the `key.from` setting refers to the request body.
Task<Result<std::optional<RequestIdentity>, proxy::Rejection>> identify(Engine& engine, proxy::RequestContext& request,
                                                                        proxy::BufferedBody& body);

/// Returns the summary to store with the request's claim (see core/record/summary). `body` must have been read.
std::string summarize(const proxy::RequestContext& request, const RequestIdentity& identity,
                      const proxy::BufferedBody& body);

}  // namespace oncegate::idempotency
