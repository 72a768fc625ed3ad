#pragma once
// Identifies a keyed request: its key, the caller's scope, and the record that the two select.

#include "core/record/record.hpp"
#include "core/record/scope.hpp"
#include "proxy/buffered_body.hpp"

namespace oncegate::idempotency {

struct RequestIdentity {
    core::RecordId id{};
    std::string key;
    std::vector<core::ScopeValue> scope;
};

/// Returns the identity and adds it to the request's log fields. Returns nullopt if the request has no key and needs
/// none. It reads `body` only if the key may be there.
Task<Result<std::optional<RequestIdentity>, proxy::Rejection>> identify(proxy::RequestContext& request,
                                                                        proxy::BufferedBody& body);

}  // namespace oncegate::idempotency
