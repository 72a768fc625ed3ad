#include "core/response/classify.hpp"

#include "base/result.hpp"
#include "base/text/ascii.hpp"
#include "core/policy/grpc.hpp"

namespace oncegate::core {

namespace {

/// Handles an attempt that the upstream did not execute. The key is released only if this was the first attempt.
/// Otherwise the outcome stays unknown, because an earlier attempt may have been executed.
Disposition classify_not_executed(std::uint32_t attempt) {
    return attempt == 1 ? Disposition::release : Disposition::unknown;
}

Disposition classify_executed(Storability storability) {
    return storability == Storability::replayable ? Disposition::complete : Disposition::complete_unreplayable;
}

Disposition classify_unknown(const Policy& policy, Storability storability) {
    return policy.unknown_outcome == UnknownOutcomeRule::fail ? classify_executed(storability) : Disposition::unknown;
}

Disposition classify_failure(const Policy& policy, const Failure& failure, std::uint32_t attempt) {
    if (failure.state != http::SendState::maybe_processed) return classify_not_executed(attempt);
    return policy.unknown_outcome == UnknownOutcomeRule::fail ? Disposition::complete_failure : Disposition::unknown;
}

/// Returns true if a 5xx is neither recorded nor released. Recording it would replay a rollback, and the operation may
/// have committed or finished some of its steps. Asynchronous delivery never does either.
bool retries_server_errors(const Policy& policy) { return policy.receipts && policy.delivery != Delivery::async; }

/// Returns true if the status of an uncaught exception would release the key, although the file does not declare it.
/// With receipts, the retry is safe. With asynchronous delivery, a recorded error would lose the event. A slow 503
/// stays an unknown outcome, because a timeout middleware sends the same page while the handler is still running.
bool counts_as_500(const Policy& policy, const UpstreamResponse& response) {
    const auto& rule = policy.record;
    const int status = response.status;
    const bool releases = rule.free_statuses.contains(status) ||
                          (rule.free_statuses.mentions(status) && response.evidence == Evidence::refusal);
    return response.is_uncaught_error && releases && !policy.receipts && policy.delivery != Delivery::async &&
           !rule.listed_free_statuses.contains(status) && !rule.unknown_statuses.contains(status);
}

/// What a response means according to the policy.
enum class Meaning : std::uint8_t { unlisted, executed, not_executed, unknown, lacks_evidence };

Meaning interpret(const Policy& policy, const UpstreamResponse& response) {
    const auto& rule = policy.record;
    if (response.evidence == Evidence::probe_result) return Meaning::executed;
    if (policy.receipts && response.receipt == Receipt::committed && response.status < 500) return Meaning::executed;
    if (rule.upstream_decides) {
        const auto directive = base::trim_ows(response.outcome_field);
        if (directive == "record") return Meaning::executed;
        if (directive == "free") return Meaning::not_executed;
        if (directive == "unknown") return Meaning::unknown;
    }
    if (response.evidence == Evidence::not_forwarded) return Meaning::not_executed;
    if (response.status >= 500 && retries_server_errors(policy)) return Meaning::unknown;
    const int status = counts_as_500(policy, response) ? 500 : response.status;
    if (rule.free_statuses.contains(status)) return Meaning::not_executed;
    if (rule.unknown_statuses.contains(status)) return Meaning::unknown;
    if (!rule.free_statuses.mentions(status)) return Meaning::unlisted;
    return response.evidence == Evidence::refusal ? Meaning::not_executed : Meaning::lacks_evidence;
}

bool is_declared_free(const RecordRule& rule, const UpstreamResponse& response) {
    return rule.upstream_decides && base::trim_ows(response.outcome_field) == "free";
}

/// The upstream may have executed the request before such a redirect, unless it states the opposite.
bool is_uncertain_redirect(const RecordRule& rule, const UpstreamResponse& response) {
    return response.redirects_elsewhere && !is_declared_free(rule, response);
}

/// An error without a receipt header, such as a 404 during a deployment, must not replace the receipt of an earlier
/// attempt. Neither must an error that follows the commit.
bool may_hide_receipt(const Policy& policy, const UpstreamOutcome& outcome, std::uint32_t attempt) {
    const auto* response = std::get_if<UpstreamResponse>(&outcome);
    return policy.receipts && attempt > 1 && response != nullptr && response->status >= 300 &&
           (response->receipt == Receipt::none || response->receipt == Receipt::after_commit);
}

Disposition classify_response(const Policy& policy, const UpstreamResponse& response, std::uint32_t attempt) {
    switch (interpret(policy, response)) {
        case Meaning::unlisted:
        case Meaning::executed: return classify_executed(response.storability);
        case Meaning::not_executed:
            if (is_uncertain_redirect(policy.record, response)) return Disposition::complete;
            if (policy.receipts && response.receipt == Receipt::after_commit) return Disposition::unknown;
            return classify_not_executed(attempt);
        case Meaning::unknown:
        case Meaning::lacks_evidence: return classify_unknown(policy, response.storability);
    }
    base::fatal_error("invalid enumerator");
}

Disposition classify_async(const Policy& policy, UpstreamResponse response) {
    response.is_uncaught_error = false;  // The policy may have changed to Delivery::sync after the acknowledgment.
    switch (interpret(policy, response)) {
        case Meaning::executed: return classify_executed(response.storability);
        case Meaning::not_executed:
            return is_uncertain_redirect(policy.record, response) ? Disposition::unknown : Disposition::retryable;
        case Meaning::unknown:
        case Meaning::lacks_evidence: return Disposition::unknown;
        case Meaning::unlisted: break;
    }
    if (response.status >= 500) return Disposition::unknown;
    return response.status < 300 ? classify_executed(response.storability) : Disposition::permanent_failure;
}

Disposition classify_async(const Policy& policy, const UpstreamOutcome& outcome) {
    if (const auto* response = std::get_if<UpstreamResponse>(&outcome)) return classify_async(policy, *response);
    return std::get<Failure>(outcome).state != http::SendState::maybe_processed ? Disposition::retryable
                                                                                : Disposition::unknown;
}

}  // namespace

Disposition classify(const Policy& policy, const UpstreamOutcome& outcome, AttemptFacts attempt) {
    if (policy.delivery == Delivery::async || attempt.is_acknowledged) return classify_async(policy, outcome);
    if (may_hide_receipt(policy, outcome, attempt.number)) return Disposition::unknown;
    if (const auto* failure = std::get_if<Failure>(&outcome)) return classify_failure(policy, *failure, attempt.number);
    return classify_response(policy, std::get<UpstreamResponse>(outcome), attempt.number);
}

bool reports_commit(const Policy& policy, const UpstreamResponse& response) {
    return policy.receipts && (response.receipt == Receipt::committed || response.receipt == Receipt::after_commit);
}

bool restores_sequence(const Policy& policy, const UpstreamOutcome& outcome, AttemptFacts attempt) {
    const auto disposition = classify(policy, outcome, attempt);
    if (disposition != Disposition::retryable && disposition != Disposition::permanent_failure) return false;
    const auto* response = std::get_if<UpstreamResponse>(&outcome);
    if (response == nullptr) return true;
    if (reports_commit(policy, *response)) return false;
    if (!cause_of(outcome).is_timeout()) return true;
    return response->evidence == Evidence::not_forwarded || is_declared_free(policy.record, *response) ||
           !policy.record.free_statuses.is_assumed(response->status);
}

bool stays_in_flight(const Policy& policy) {
    return policy.order || (policy.unknown_outcome == UnknownOutcomeRule::retry && !policy.receipts);
}

Receipt read_receipt(const http::Fields& fields) {
    const auto value = fields.find("Idempotency-Receipt");
    if (value == "committed") return Receipt::committed;
    if (value == "after-commit") return Receipt::after_commit;
    if (value == "rolled-back") return Receipt::rolled_back;
    return value == "not-saved" ? Receipt::not_saved : Receipt::none;
}

MissingReceipt find_missing_receipt(const Policy& policy, const UpstreamResponse& response) {
    if (!policy.receipts || response.status >= 400 || response.receipt == Receipt::committed)
        return MissingReceipt::none;
    if (interpret(policy, response) == Meaning::not_executed && !is_uncertain_redirect(policy.record, response))
        return MissingReceipt::none;
    return response.status < 300 ? MissingReceipt::success : MissingReceipt::redirect;
}

bool refuses_retry(const Policy& policy, const UpstreamResponse& response, std::uint32_t attempt) {
    if (policy.delivery == Delivery::async) return false;  // Such a response creates a dead letter.
    return response.status / 100 == 4 && may_hide_receipt(policy, response, attempt) &&
           interpret(policy, response) == Meaning::unlisted;
}

bool can_block_keys(const Policy& policy) {
    return policy.delivery != Delivery::async && policy.unknown_outcome != UnknownOutcomeRule::retry;
}

bool blocks_key(const Policy& policy, const UpstreamResponse& response) {
    if (policy.unknown_outcome == UnknownOutcomeRule::retry) return false;
    const auto meaning = interpret(policy, response);
    return meaning == Meaning::unknown || meaning == Meaning::lacks_evidence;
}

bool lacks_evidence(const Policy& policy, const UpstreamResponse& response) {
    return interpret(policy, response) == Meaning::lacks_evidence;
}

bool keeps_key_after_exception(const Policy& policy, const UpstreamResponse& response) {
    if (!counts_as_500(policy, response)) return false;
    auto declared = response;
    declared.is_uncaught_error = false;
    const auto meaning = interpret(policy, response);
    return meaning != Meaning::not_executed && meaning != interpret(policy, declared);
}

ProbeResult classify_probe(const AskRule& rule, std::optional<int> status, milliseconds age) {
    if (!status) return ProbeResult::inconclusive;
    if (*status == 200) return ProbeResult::done;
    if (!rule.not_done.contains(*status)) return ProbeResult::inconclusive;
    return classify_absence(rule, age);
}

ProbeResult classify_absence(const AskRule& rule, milliseconds age) {
    return age < rule.not_done_after ? ProbeResult::not_yet : ProbeResult::not_done;
}

Cause cause_of(const UpstreamOutcome& outcome) {
    if (const auto* response = std::get_if<UpstreamResponse>(&outcome)) {
        if (response->grpc_status.empty()) return {Cause::Kind::status, response->status};
        return {Cause::Kind::grpc_status, grpc_status_code(response->grpc_status)};
    }
    switch (std::get<Failure>(outcome).cause) {
        case Failure::Cause::unreachable: return {Cause::Kind::unreachable};
        case Failure::Cause::pool_full: return {Cause::Kind::pool_full};
        case Failure::Cause::broken: return {Cause::Kind::broken};
        case Failure::Cause::timeout: return {Cause::Kind::timeout};
    }
    base::fatal_error("invalid enumerator");
}

}  // namespace oncegate::core
