#pragma once
// Handles a message that its sender sends again to a route with `delivery: async`.

#include "core/policy/problem.hpp"
#include "proxy/request_context.hpp"
#include "store/store.hpp"

namespace oncegate::idempotency {

/// Applies core::decide_resend() to a duplicate of `record`, and queues its dead letter again if the policy allows it.
///
/// Returns false if the caller only has to acknowledge the duplicate. Returns true if the caller must take over the
/// record, which replaces the stored copy: the credentials or the signature in that copy may have expired. The
/// arguments must stay valid until the task ends.
Task<Result<bool, core::ProblemKind>> prepare_resend(const proxy::RequestContext& request, store::Store& store,
                                                     const core::RecordId& id, const core::Record& record);

}  // namespace oncegate::idempotency
