#pragma once
// What is asked, and by whom: key, scope and fingerprint of a request on an enforced route, read before the store or
// the upstream hear of it. What is wrong with them is a value: whether the client is told depends on the policy's mode.

#include <string>
#include <variant>

#include "async/task.hpp"
#include "core/record/record.hpp"
#include "core/record/scope.hpp"
#include "proxy/buffered_body.hpp"
#include "proxy/rejection.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::idempotency {

/// The key as the policy reads it, whose it is, and the record's id that the two make.
struct KeyFound {
    std::string key;
    std::vector<core::ScopeValue> scope;
    core::RecordId id{};
};

/// There is no key, and the request may go on without (R5).
struct NoKeyNeeded {};

/// The request is over: its body was at fault, which it has been told, or its client is gone.
struct Over {};

using KeyReading = std::variant<KeyFound, NoKeyNeeded, proxy::Rejection, Over>;

/// Reads the content too when the key lies there. Notes the key in the report.
Task<KeyReading> find_key(proxy::RequestContext& request, proxy::BufferedBody& content);

/// Everything that names a claim.
struct RequestIdentity {
    core::RecordId id{};
    std::string key;
    std::vector<core::ScopeValue> scope;
    core::Fingerprint fingerprint;
};

/// `content` is read. Notes the fingerprint in the report.
RequestIdentity make_ticket(const proxy::RequestContext& request, KeyFound found, const proxy::BufferedBody& content);

}  // namespace oncegate::idempotency
