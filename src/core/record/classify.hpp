#pragma once
// What an attempt's end means for the record, judged by bytes on the wire and the status table. Pure.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <variant>

#include "core/policy/policy.hpp"
#include "http/message.hpp"

namespace oncegate::core {

/// The attempt ended without a complete, well-framed response.
struct Failure {
    enum class Cause : std::uint8_t {
        unreachable,  ///< no connection: name, connect, pool exhausted
        broken,       ///< connection closed or reset, or the response was malformed or cut off
        timeout,      ///< a deadline passed
    };
    Cause cause = Cause::broken;
    http::SendState state = http::SendState::maybe_processed;
};

enum class Storability : std::uint8_t { replayable, too_large, no_store };

/// A complete, well-framed final response.
struct UpstreamResponse {
    int status = 0;
    Storability storability = Storability::replayable;
    /// `Idempotency-Outcome` of the upstream, when the policy lets it decide; empty: it said nothing.
    std::string_view outcome_field;
    std::chrono::seconds retry_after{0};
};

using UpstreamOutcome = std::variant<Failure, UpstreamResponse>;

enum class Disposition : std::uint8_t {
    complete,               ///< record the response
    complete_unreplayable,  ///< record that it was executed, without the response
    complete_failure,   ///< `unknown_outcome: fail`: record the proxy's own 502/504 (or the upstream's) as the result
    release,            ///< nothing was done: the key is free
    unknown,            ///< it may have been done
    retryable,          ///< with Delivery::async: nothing was done, and the message is sent again
    permanent_failure,  ///< with Delivery::async: the upstream will not have it, however often it is sent
};

/// `attempt`: 1 for the first forward. From the second on a release becomes unknown: an earlier attempt may have acted.
///
/// With Delivery::async the message was acknowledged, so nothing frees its key, and only success completes it: a 5xx
/// that no list names leaves the outcome unknown, any other status turns the message down.
Disposition classify(const Policy& policy, const UpstreamOutcome& outcome, std::uint32_t attempt);

/// Whether the attempt's checkpoint has to be looked for before `verdict` holds: an upstream that has its attempt's
/// name can have noted what it did and then answered that nothing was done. With a checkpoint the key is not free but
/// unknown: the next attempt goes on from there, under the same derived keys.
bool may_have_begun(const Policy& policy, const UpstreamOutcome& outcome, Disposition verdict);

/// What an upstream's answer to the question "was it done?" means (`unknown_outcome: ask`).
enum class ProbeResult : std::uint8_t {
    done,
    not_done,
    not_yet,  ///< "not done", from an upstream that may still be at it
    unclear,
};

/// `status`: of the answer; nothing when there was none. `age`: since the key was accepted.
ProbeResult classify_probe(const AskRule& rule, std::optional<int> status, milliseconds age);

/// The target of the question about `key`, percent-encoded in its place (RFC 3986 §2.1). Nothing when that could be
/// read as another path: where the key makes a dot segment of its place, however it is written (§5.2.4), and where a
/// key in the path holds a slash, a backslash, a percent sign or NUL. In the query it may hold anything.
std::optional<std::string> probe_target(const AskRule& rule, std::string_view key);

/// The reason kept in a record whose outcome is not known, for people.
std::string reason_text(const UpstreamOutcome& outcome);

}  // namespace oncegate::core
