#pragma once
// The possible results of handling a keyed request, and the function that sends them to the client.

#include <variant>

#include "proxy/request_context.hpp"
#include "store/store.hpp"

namespace oncegate::idempotency {

/// A response that the current attempt produced, as opposed to a replay of an earlier response.
struct FirstResponse {
    /// The head and trailers to send. Unlike `stored`, they include the fields listed in `record.exclude_headers`.
    http::ResponseHead head;
    http::Fields trailers;
    std::shared_ptr<const core::StoredResponse> stored;  ///< Owns the response body.
    telemetry::Outcome outcome = telemetry::Outcome::forwarded;
};
/// The end of a response whose head and earlier parts were streamed. Without `last_part`, the response is aborted.
struct StreamEnd {
    std::optional<std::string> last_part;
};
/// The recorded response of an earlier request with the same idempotency key.
struct Replayed {
    std::shared_ptr<const core::Record> record;
};
/// The response that the upstream wrote directly to the store during this attempt (`expose_token`). It is not a replay,
/// so it is sent without the replay header (by default, Idempotent-Replayed).
struct Committed {
    std::shared_ptr<const core::Record> record;
};
/// The acknowledgement of a message that is delivered in the background.
struct Acknowledged {};

using Reply = std::variant<proxy::Rejection, FirstResponse, StreamEnd, Replayed, Committed, Acknowledged>;

/// Sends `reply`, which must stay valid until the task ends. A large stored body is read from `store` while it is sent.
Task<void> send_reply(proxy::RequestContext& request, store::Store& store, Reply& reply);

}  // namespace oncegate::idempotency
