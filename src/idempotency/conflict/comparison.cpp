#include "idempotency/conflict/comparison.hpp"

#include <fmt/format.h>

#include "core/credentials/names.hpp"
#include "core/delivery/retry_schedule.hpp"
#include "core/key/canonical.hpp"

namespace oncegate::idempotency {

namespace {

constexpr std::string_view header_prefix = "header:";

/// `name` is a result of core::differing_credential().
core::HeaderRole role_of_credential(std::string_view name) {
    if (!name.starts_with(header_prefix)) return core::HeaderRole::none;
    return core::traits_of(core::CredentialKind::header, name.substr(header_prefix.size())).role;
}

/// Returns the explanation for a request that has the caller of a record but asks for another response.
std::string explain_other_response(std::string_view name) {
    return fmt::format(
        "The idempotency key was first used with another value of the header {}, or this request adds or omits it. "
        "This request was not processed. To retry, send the original headers. {}",
        name.substr(header_prefix.size()),
        role_of_credential(name) == core::HeaderRole::preview
            ? "A preview and the real request need different keys."
            : "A recorded stream can be replayed only from its start.");
}

/// Returns why the route's identity lookup has not shown that the request has the user of `record`.
std::string explain_lookup(const KeyedRequest& keyed, const core::Record& record) {
    const auto& request = keyed.request;
    const auto& path = request.route.policy->credentials.lookup.value().get;
    if (!keyed.identity.lookup) return "the identity lookup is not sent with this request's kind of Authorization";
    if (!record.fingerprint.caller || !keyed.fingerprint.caller) {
        return fmt::format("the identity lookup GET {} named no user for {} request; see {}", path,
                           record.fingerprint.caller ? "this" : "the first",
                           "deploy/docs/how-to/troubleshooting.md#failed-identity-lookups");
    }
    if (!core::has_identity_setting(record, request.snapshot().route(request.route_index).identity_setting))
        return "the first request was verified with another setting than this route's identity lookup";
    return fmt::format("the identity lookup GET {} named different users", path);
}

/// Returns what the operator can do about a request whose Authorization header differs from that of `record`.
std::string advice_for_token(const KeyedRequest& keyed, const core::Record& record) {
    const auto& policy = *keyed.request.route.policy;
    const auto& caller = keyed.fingerprint.caller;
    if (caller && caller == record.fingerprint.caller) return "credentials.include lists that header";
    if (policy.credentials.lookup) return explain_lookup(keyed, record);
    if (core::mixes_users(policy, keyed.identity.scope)) return std::string(core::mixed_users_advice);
    if (!policy.credentials.verifies_callers()) {
        return "to give a new token its replay, set credentials.identity or --identify; see "
               "deploy/docs/concepts/callers.md";
    }
    if (!caller || !record.fingerprint.caller) return "credentials.identity has not verified the callers of both";
    if (!core::has_identity_setting(record, keyed.request.snapshot().route(keyed.request.route_index).identity_setting))
        return "the first request was verified with another setting of credentials.identity";
    return "their verified callers differ too, and only a verified scope gives each caller its own keys";
}

void report_credential(const KeyedRequest& keyed, const core::Record& record, const std::string& name) {
    auto& request = keyed.request;
    request.info.differing_credential = name;
    std::string advice;
    if (name.ends_with(":authorization")) {
        advice = advice_for_token(keyed, record);
    } else if (name != core::verified_caller_difference && !core::affects_response(role_of_credential(name))) {
        // Ignoring a header such as X-Dry-Run would replay the response to another request.
        advice =
            "add that value to credentials.ignore only if it identifies no caller and does not change the operation";
    }
    request.warn("credentials on route",
                 fmt::format("a request differs from the first request with its key in {}{}{}; key_hash {}", name,
                             advice.empty() ? "" : "; ", advice, request.info.key_hash));
}

/// Returns the error for a retry with a new token whose lookup has failed with the result that `kind` stands for.
proxy::Rejection failed_lookup(const KeyedRequest& keyed, core::ProblemKind kind) {
    if (kind == core::ProblemKind::unauthorized) {
        auto error =
            proxy::rejection(kind, "The service does not accept this token. Refresh it, and retry with the same key.");
        const auto& challenge = keyed.identity.challenge;
        error.problem.www_authenticate = challenge.empty() ? R"(Bearer error="invalid_token")" : challenge;
        return error;
    }
    auto error = proxy::rejection(kind,
                                  "The idempotency key was first used with another token, and the service cannot "
                                  "confirm the user of this one now. Retry with the same key.",
                                  503);
    error.problem.retry_after = core::InFlightRule::retry_after;
    return error;
}

}  // namespace

Task<Result<void, proxy::Rejection>> Comparison::adopt_spec(const core::Fingerprint& stored) {
    if (fingerprint().spec == stored.spec) co_return Result<void, proxy::Rejection>();
    const auto rule = core::parse_fingerprint_spec(stored.spec);
    is_comparable_ = rule.has_value();
    const auto& fields = keyed_.request.head().fields;
    const auto recompute = [&](std::string_view bytes) {
        recomputed_ = keyed_.body.fingerprint(*rule, bytes);
        is_comparable_ = !core::is_opaque(*rule, fields, bytes);
    };
    if (rule && core::reads_body(*rule, fields)) co_return co_await keyed_.body.inspect(recompute);
    if (rule) recompute({});
    co_return Result<void, proxy::Rejection>();
}

core::Presented Comparison::presented() const {
    const auto& identity = keyed_.identity;
    const auto& request = keyed_.request;
    return {.id = identity.id,
            .source = identity.credentials(request),
            .fingerprint = fingerprint(),
            .is_comparable = is_comparable_,
            .now_seconds = base::unix_time_ms() / 1000,
            .caller = keyed_.fingerprint.caller,
            .identity_setting = request.snapshot().route(request.route_index).identity_setting,
            .lookup = identity.lookup};
}

proxy::Rejection Comparison::rejection(const core::Mismatch& mismatch, const core::Record& record) const {
    using core::ProblemKind;
    const auto kind = mismatch.kind;
    if (mismatch.is_temporary()) return failed_lookup(keyed_, kind);
    if (kind == ProblemKind::credentials_mismatch) {
        report_credential(keyed_, record, mismatch.credential);
        // report_held_guard() counts the requests that have met the holder of their guard.
        const bool is_holder = record.guard && !record.is_local && record.id != keyed_.identity.id;
        if (mismatch.may_be_retry && mismatch.credential.ends_with(":authorization") && !is_holder)
            ++keyed_.request.metrics().token_conflicts;
        if (core::affects_response(role_of_credential(mismatch.credential)))
            return proxy::rejection(kind, explain_other_response(mismatch.credential));
    }
    if (kind == ProblemKind::not_replayable && !is_comparable_)
        return proxy::rejection(kind,
                                "The idempotency key was already used, and the body of this request cannot be compared "
                                "with the original. The request was not forwarded. Retry without compression.");
    if (kind != ProblemKind::key_reused) return keyed_.rejection(kind, &record);
    if (core::differs_in_spelling(record.fingerprint, fingerprint()))
        return proxy::rejection(ProblemKind::bad_request,
                                "The idempotency key was first used with another spelling of this path. This request "
                                "was not processed. Retry with the same key and exactly the original path.");
    auto error = proxy::rejection(kind, {}, keyed_.request.route.policy->fingerprint.mismatch_status);
    if (const auto part = core::differing_part(record.fingerprint, fingerprint()); !part.empty())
        error.problem.detail = fmt::format(
            "The idempotency key was already used for a request whose {} differs. To retry, send exactly the original "
            "request. Use a new key only for a different operation.",
            part);
    if (const auto& request = keyed_.request; core::receives_events(*request.route.policy)) {
        // The sender cannot change the ID, so the event is lost unless the operator acts.
        // fingerprint.ignore has no effect on other bodies, such as a form that is signed again for each attempt.
        error.problem.detail =
            core::declares_utf8_json(request.head().fields)
                ? "The event ID was first used with other content. If a member of the body changes between deliveries, "
                  "add it to fingerprint.ignore. Otherwise, check that key.from identifies one event."
                : "The event ID was first used with other content. Check that key.from identifies one event, and see "
                  "deploy/docs/how-to/troubleshooting.md#rejected-events.";
        ++request.metrics().event_mismatches;
        request.warn("rejected event on route",
                     fmt::format("{} key_hash {}", error.problem.detail, request.info.key_hash));
    }
    return error;
}

}  // namespace oncegate::idempotency
