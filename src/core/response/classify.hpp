#pragma once
// Pure functions that map the result of an upstream attempt or outcome probe to an action on the record.

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <variant>

#include "core/policy/policy.hpp"
#include "core/record/cause.hpp"
#include "core/response/evidence.hpp"

namespace oncegate::core {

/// The attempt ended without a complete, well-framed response.
struct Failure {
    enum class Cause : std::uint8_t {
        unreachable,  ///< Name resolution or connect failed.
        pool_full,    ///< No connection became available in time.
        broken,       ///< The connection was closed or reset, or the response was malformed or truncated.
        timeout,
    };
    Cause cause = Cause::broken;
    http::SendState state = http::SendState::maybe_processed;
};

enum class Storability : std::uint8_t { replayable, too_large, no_store };

/// What the upstream reports in Idempotency-Receipt.
enum class Receipt : std::uint8_t {
    none,          ///< The response says nothing about other attempts.
    committed,     ///< This attempt or an earlier one has saved this result together with its effects.
    rolled_back,   ///< Neither this attempt nor an earlier one has saved a receipt, and this one had no effect.
    not_saved,     ///< Like `rolled_back`, except that the writes of this attempt may have been committed.
    after_commit,  ///< The operation has committed, but this error may come from later work instead of the receipt.
};

Receipt read_receipt(const http::Fields& fields);

/// A complete, well-framed final response.
struct UpstreamResponse {
    int status = 0;
    Storability storability = Storability::replayable;
    /// The Idempotency-Outcome response header, or empty if absent. Used only with `record.upstream_decides`.
    std::string_view outcome_field;
    std::chrono::seconds retry_after{0};
    /// The name of the status of a gRPC call, or empty for other requests. If it is set, `status` is its equivalent.
    std::string_view grpc_status = {};
    Evidence evidence = Evidence::none;
    bool redirects_elsewhere = false;  ///< The result of redirects_elsewhere().
    Receipt receipt = Receipt::none;
    bool is_uncaught_error = false;  ///< The result of is_uncaught_error().
};

using UpstreamOutcome = std::variant<Failure, UpstreamResponse>;

enum class Disposition : std::uint8_t {
    complete,               ///< Record the response, or only the Location of a redirect that cannot be stored.
    complete_unreplayable,  ///< Record that the request was executed, but do not store the response.
    complete_failure,       ///< `unknown_outcome: fail`: record a 502 or 504 error as the result.
    release,                ///< The request was not executed, so release the key.
    unknown,                ///< The request may have been executed.
    retryable,              ///< With Delivery::async: the request was not executed and can be resent.
    permanent_failure,      ///< With Delivery::async: the upstream rejected the request and a retry will not help.
};

struct AttemptFacts {
    std::uint32_t number = 1;
    bool is_acknowledged = false;  ///< The rules of Delivery::async apply, even if the policy has changed since.
};

/// Returns the action to take on the record after an attempt. Attempts after the first yield `unknown` instead of
/// `release`, because an earlier attempt may have been executed. A redirect to another target is recorded, even if the
/// policy releases the key for its status. With receipts, Receipt::after_commit also yields `unknown` instead of
/// `release`, because a retry with other credentials would have another operation ID.
///
/// With Delivery::async the request has already been acknowledged, so its key is never released. Among the statuses
/// that the policy does not list, 2xx completes the record, 5xx is an unknown outcome, and the rest fail permanently.
Disposition classify(const Policy& policy, const UpstreamOutcome& outcome, AttemptFacts attempt);

/// Returns true if `response` states that the operation has committed. This holds for any status, even if the policy
/// retries the request or makes it a dead letter.
bool reports_commit(const Policy& policy, const UpstreamResponse& response);

/// Returns true if an ordered message counts as not processed after `outcome`, so that older messages of its entity can
/// still be delivered. That requires a result of `retryable` or `permanent_failure` from classify(), and
/// reports_commit() must be false.
///
/// A gateway timeout (504 or 524) also needs evidence or an entry in the user's own `record.free_statuses`, because the
/// receiver usually finishes such a request. A preset's entry only causes the message to be retried.
bool restores_sequence(const Policy& policy, const UpstreamOutcome& outcome, AttemptFacts attempt);

/// Returns true if an attempt that has timed out keeps its claim while its response is awaited. Under such a policy, an
/// unknown outcome would start a second attempt, or the next message of the entity, beside the first. Under the others,
/// it allows an operator to act. With receipts, the upstream makes a second attempt wait for the first.
bool stays_in_flight(const Policy& policy);

enum class MissingReceipt : std::uint8_t {
    none,
    success,   ///< The endpoint saves no receipts, so a retry can execute twice.
    redirect,  ///< The endpoint saves no receipts, or a login check redirected before the handler ran.
};

/// Returns whether the response to a request with an operation ID should have confirmed a receipt. A response that
/// shows that this attempt had no effect needs no receipt, even if an earlier attempt may have executed.
MissingReceipt find_missing_receipt(const Policy& policy, const UpstreamResponse& response);

/// Returns true if a later attempt on a route with receipts got a 4xx that may hide a receipt, and the policy would
/// record that status as final. The client is then unlikely to retry, although the outcome is still unknown.
bool refuses_retry(const Policy& policy, const UpstreamResponse& response, std::uint32_t attempt);

/// Returns true if an unknown outcome keeps the client's retry from being executed. Only with such a policy are new
/// keys refused while the upstream is failing.
bool can_block_keys(const Policy& policy);
/// Returns true if `response` leaves the outcome unknown, and the policy does not send the request again.
bool blocks_key(const Policy& policy, const UpstreamResponse& response);

/// Returns true if the outcome is unknown only because a conditional member of `record.free_statuses` lacks evidence.
bool lacks_evidence(const Policy& policy, const UpstreamResponse& response);

/// Returns true if `response` is classified like a 500 because it is an uncaught exception, and keeps its key as a
/// result.
bool keeps_key_after_exception(const Policy& policy, const UpstreamResponse& response);

/// The result of an outcome probe (`unknown_outcome: ask`).
enum class ProbeResult : std::uint8_t {
    done,
    not_done,
    not_yet,  ///< A `not_done` status, but the original request may still be running.
    inconclusive,
};

/// Interprets the HTTP status that the `ask.get` URL returned. `status` is nullopt if there was no response. `age` is
/// the time since the latest attempt ended, and is compared with `ask.not_done_after`.
ProbeResult classify_probe(const AskRule& rule, std::optional<int> status, milliseconds age);

/// Interprets a probe that found no result. `age` is as for classify_probe().
ProbeResult classify_absence(const AskRule& rule, milliseconds age);

/// Returns the cause to store in the record of an attempt that ended with `outcome`.
Cause cause_of(const UpstreamOutcome& outcome);

}  // namespace oncegate::core
