#pragma once
// Records a response that arrives after its attempt has timed out.
//
// The record is already `unknown`, so retries and operators can act on it in the meantime. The late write carries the
// attempt's fencing token and has no effect if one of them has taken over the record.

#include "idempotency/response/recording.hpp"
#include "upstream/pool.hpp"

namespace oncegate::idempotency {

/// Starts a background task that reads the rest of the response from `connection` and records it. `ended` has written
/// the unknown outcome and does not need to outlive the call. `partial` is set if the response head has arrived.
///
/// The task stops reading after a minute or `timeouts.response`, whichever is longer. It stops earlier if another
/// request needs the connection's place in the pool, or shortly after a drain starts.
void read_late_response(Recorder& ended, upstream::PooledConnection connection, std::optional<Recording> partial);

}  // namespace oncegate::idempotency
