#pragma once
// Deliberate bugs in the production code, which show that the simulation can find bugs.

#include <array>
#include <string_view>

#include "simulation/scenario.hpp"

namespace oncegate::simulation {

struct Fault {
    std::string_view name;
    Kind kind;                   ///< A kind of scenario that can reveal the bug.
    std::string_view violation;  ///< Text that the checker's message must contain.
};

inline constexpr auto faults = std::to_array<Fault>({
    // A takeover succeeds even if the record has changed since it was read.
    {"takeover-ignores-previous", Kind::ask, "executed twice"},
    {"store-down-passes", Kind::hold, "invariant 1"},
    {"lease-not-checked", Kind::hold, "invariant 2"},
    {"unknown-releases-key", Kind::hold, "executed twice"},
    {"later-attempt-releases-key", Kind::retry, "executed twice"},
    {"redirect-releases-key", Kind::hold, "executed twice"},
    {"unsent-request-holds-key", Kind::hold, "the key is held"},
    {"expired-lease-runs-again", Kind::hold, "executed twice"},
    {"probe-ignores-age", Kind::ask, "executed twice"},
    {"stale-response-recorded", Kind::retry, "invariant 4"},
    {"stale-release-applied", Kind::retry, "invariant"},
    {"response-not-written", Kind::hold, "invariant 5"},
    {"late-response-rejected", Kind::hold, "invariant 6"},
    {"lease-not-renewed", Kind::retry, "invariant"},
    {"fingerprint-ignored", Kind::fail, "different request"},
    {"tombstone-ignored", Kind::fail, "before its ttl and tombstone"},
    {"tombstone-removed", Kind::fail, "before its ttl and tombstone"},
    {"checkpoint-ignored", Kind::token, "executed twice"},
    {"cache-ignores-max-age", Kind::fail, "replayed after"},
    {"held-message-resent", Kind::async, "executed twice"},
    {"due-message-dropped", Kind::async, "message was lost"},
    {"due-request-never-sent", Kind::completer, "liveness"},
    {"sequence-ignored", Kind::ordered, "was executed after"},
    {"probe-precedes-late-response", Kind::ask, "was awaited"},
    {"content-classified-as-key", Kind::content, "leaves the outcome unknown"},
    {"error-lets-copy-execute", Kind::content, "a finished record was removed"},
    {"late-outcome-lets-copy-execute", Kind::content, "a finished record was removed"},
    {"callers-merged", Kind::content, "different request"},
});

/// The name of the enabled bug, or an empty string.
inline std::string_view active_fault;

}  // namespace oncegate::simulation
