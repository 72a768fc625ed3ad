#include "idempotency/retries/content.hpp"

#include <fmt/format.h>

#include "idempotency/store_call.hpp"

namespace oncegate::idempotency {

namespace {

/// Every request that retires `record` derives the same ID, so the outcome is listed once. Returns false if the store
/// failed.
Task<bool> keep_unknown_outcome(Engine& engine, const KeyedRequest& keyed, const core::Record& record) {
    const auto& request = keyed.request;
    // Only a lookup returns the summary.
    const auto found = co_await lookup(request, engine.store, record.id);
    if (!found) co_return false;
    if (!*found || (*found)->created_ms != record.created_ms || (*found)->state != core::State::unknown) co_return true;

    const auto key = fmt::format("{}-{}", keyed.identity.key, record.created_ms);
    auto claim = claim_for(request.route, core::make_record_id(keyed.identity.scope, key), record.fingerprint);
    claim.summary = (*found)->summary;
    claim.trace = record.trace;
    const auto result = co_await claim_key(engine.store, &engine.finalizer, claim, nullptr);
    const auto* granted = result ? std::get_if<Claim>(&*result) : nullptr;
    if (granted == nullptr) co_return result.has_value();

    const auto reason = fmt::format(
        "{}; the request arrived {} s before this record was created, had no key, and was "
        "then repeated under its reference {}",
        record.reason, (record.now_ms - record.created_ms) / 1000, request.info.key_hash);
    const Ending unknown = UnknownOutcome{reason};
    co_await end_claim(request, *granted, unknown);  // If this fails, the record is unknown when its lease ends.
    request.warn("repeated write on route",
                 fmt::format("a request without a key repeats one whose outcome is unknown; key_hash {}",
                             request.process.log_ids.encode_record(claim.id)));
    co_return true;
}

}  // namespace

Task<bool> retire_record(Engine& engine, const KeyedRequest& keyed, const core::Record& record) {
    if (record.state == core::State::unknown) {
        const bool has_succeeded = co_await keep_unknown_outcome(engine, keyed, record);
        if (!has_succeeded) co_return false;
    }
    store::Delete removal;
    removal.id = record.id;
    removal.created_ms = record.created_ms;
    removal.invalidates = false;  // These records are never read from a cache.
    const auto removed = co_await call_store(keyed.request, engine.store, removal);
    co_return removed.has_value();
}

}  // namespace oncegate::idempotency
