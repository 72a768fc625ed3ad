#pragma once
// Helpers for calling the store during a request. Wrap every such call in timed(), so that the call is included in the
// access log's `store_ms` field and in the request's trace.

#include "proxy/request_context.hpp"
#include "store/store.hpp"

namespace oncegate::idempotency {

/// Awaits `call`, adds its duration to the request's store timings, and logs any error. The name in `operation` is not
/// copied and must have static storage duration.
template <class T>
Task<store::StoreResult<T>> timed(const proxy::RequestContext& request, std::string_view operation,
                                  Task<store::StoreResult<T>> call) {
    const telemetry::ScopedTimer timer(request.info.store, operation);
    auto result = co_await std::move(call);
    if (!result) {
        request.info.store.current().error = telemetry::name_of(result.error().kind);
        request.process.log.warn_throttled("store", result.error().detail);
    }
    co_return result;
}

inline auto lookup(const proxy::RequestContext& request, store::Store& store, const core::RecordId& id) {
    store::Lookup operation;
    operation.id = id;
    return timed(request, "lookup", store.execute(operation));
}

inline auto get_checkpoint(const proxy::RequestContext& request, store::Store& store,
                           const store::FencingToken& token) {
    return timed(request, "get_checkpoint", store.execute(store::GetCheckpoint{token.id, token.created_ms}));
}

}  // namespace oncegate::idempotency
