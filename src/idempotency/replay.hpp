#pragma once
// A recorded response, given again: the same status, end-to-end fields and bytes, in framing made anew (contract §3
// "Replay").

#include "async/task.hpp"
#include "core/record/record.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::idempotency {

/// `record` is completed. Large bodies are read from the store chunk by chunk while they are sent; when a chunk cannot
/// be had the answer is cut off, never ended.
Task<void> replay(proxy::RequestContext& request, const core::Record& record);

/// The same as the first answer to the request that it was recorded for: nothing tells that it came from the record.
Task<void> answer_first(proxy::RequestContext& request, const core::Record& record);

}  // namespace oncegate::idempotency
