#pragma once
// What becomes of a kept request that the proxy sends by itself (`completer`, `delivery: async`). Pure: the clock and
// the store are the caller's.

#include <chrono>
#include <cstdint>

#include "core/policy/policy.hpp"
#include "core/record/classify.hpp"
#include "core/record/record.hpp"

namespace oncegate::core {

/// What is to be done with a kept request whose time has come.
struct DueAction {
    enum class Kind : std::uint8_t {
        send,  ///< its outcome is not known: take the record over and send it
        wait,  ///< somebody is at it: look again after `pause`
        drop,  ///< it was settled, or belongs to an earlier life of the key
    };
    Kind kind = Kind::send;
    milliseconds pause{0};
};

/// `standing`: the record of its key as it is now; null: there is none. `created_ms`: the life of the key that the
/// request belongs to.
DueAction when_due(const Record* standing, std::int64_t created_ms);

/// Attempts of the proxy itself in the life of a key, with the one that begins now. `taken`: how often the request was
/// taken up, to be sent or only to find somebody else at it. `attempt`: the number that the record gives this one,
/// whoever made those before. Neither count is exact, and both are never too low: the lower one holds.
std::uint32_t own_attempts(const Policy& policy, std::uint32_t taken, std::uint32_t attempt);

/// What follows an attempt of the proxy's own.
struct RetryDecision {
    enum class Kind : std::uint8_t {
        done,     ///< the request is not needed any more
        again,    ///< after `pause`
        give_up,  ///< it stays listed for an operator
    };
    Kind kind = Kind::done;
    milliseconds pause{0};
};

/// `attempts`: of the proxy itself, this one included. `asked`: how long the upstream wants to be left alone, which
/// lengthens the pause up to the policy's longest. The policy keeps requests.
RetryDecision after_attempt(const Policy& policy, Disposition verdict, std::uint32_t attempts, milliseconds asked);

/// Whether a request that may have been executed must not be sent again, not even after a crash: it is then given up
/// before it is sent, and taken up again when it turns out that nothing was done.
inline bool sends_once(const Policy& policy) { return policy.unknown_outcome == UnknownOutcome::hold; }

}  // namespace oncegate::core
