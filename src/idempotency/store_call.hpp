#pragma once
// Helpers for calling the store during a request. Use them for every such call, so that the call is included in the
// access log's `store_ms` field and in the request's trace.

#include "idempotency/claim.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::idempotency {

/// Awaits `call`, adds its duration to the request's store timings, and logs any error. The name in `operation` is not
/// copied and must have static storage duration.
template <class T>
Task<store::StoreResult<T>> timed(const proxy::RouteContext& request, std::string_view operation,
                                  Task<store::StoreResult<T>> call) {
    const telemetry::ScopedTimer timer(request.info.store, operation);
    auto result = co_await std::move(call);
    if (!result) {
        request.info.store.current().error = base::name_of(result.error().kind);
        request.process.log.warn_throttled("store", result.error().detail);
    }
    co_return result;
}

/// Runs `call` on `store` under timed().
template <class Call>
auto call_store(const proxy::RouteContext& request, store::Store& store, Call&& call) {
    return timed(request, std::remove_cvref_t<Call>::name, store.execute(std::forward<Call>(call)));
}

/// Runs Claim::end() under timed().
inline auto end_claim(const proxy::RouteContext& request, const Claim& claim, const Ending& ending) {
    struct OperationName {
        std::string_view operator()(const Completion&) const { return store::Complete::name; }
        std::string_view operator()(const Release&) const { return store::Release::name; }
        std::string_view operator()(const UnknownOutcome&) const { return store::MarkUnknown::name; }
        std::string_view operator()(const GiveBack&) const { return store::MarkUnknown::name; }
    };
    return timed(request, std::visit(OperationName(), ending), claim.end(ending));
}

/// Returns null for a missing record.
inline RecordPtr share(std::optional<core::Record>&& record) {
    return record ? std::make_shared<const core::Record>(std::move(*record)) : nullptr;
}

inline auto lookup(const proxy::RouteContext& request, store::Store& store, const core::RecordId& id) {
    return call_store(request, store, store::Lookup{.id = id, .client = request.client_id()});
}

}  // namespace oncegate::idempotency
