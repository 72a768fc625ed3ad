#pragma once
// One forward of one request: a connection, the request's bytes, the response's head, and what is known when it breaks.
// It never sends twice (R60). What the outcome means for the record is core/classify's to say.

#include <optional>

#include "async/task.hpp"
#include "base/result.hpp"
#include "codec/http1/body_reader.hpp"
#include "codec/http1/head_reader.hpp"
#include "core/record/classify.hpp"
#include "net/spool.hpp"
#include "proxy/body_sender.hpp"
#include "proxy/request_context.hpp"
#include "upstream/pool.hpp"

namespace oncegate::proxy {

template <class T>
using Reached = Result<T, core::Failure>;

/// Lives in its exchange's frame; used once. Must be ended before it is destroyed.
class Attempt {
 public:
    explicit Attempt(RequestContext& request) : request_(request) {}

    /// Takes a connection; nothing is sent. False when there is none, which the operator has been told.
    Task<bool> connect();

    /// Once connected: sends head and body and reads the final response head. Interim responses go to the client on the
    /// way (R77). An upstream that answers before it has read the whole body is heard; the rest is sent while its
    /// response is read. `body` must outlive the attempt. `trailers` need chunked framing.
    Task<Reached<http::ResponseHead>> forward(http::RequestHead head, http::Framing framing, const net::Spool& body,
                                              http::Fields trailers);

    /// The response's body, once forward() has given its head.
    codec::BodyReader& body() { return *body_; }
    http::Framing response_framing() const { return response_framing_; }
    /// What it was read from. After connect().
    const net::BufferedStream& connection() { return connection_->connection(); }
    /// Which server answered, for the operator.
    std::string_view server() const { return connection_->server().authority; }

    /// The next piece of the response's body: empty at the end.
    Task<Reached<std::string_view>> next_piece();

    /// Gives the connection back when it can carry another request. After the body is finished.
    Task<void> finish();

    /// Nothing of it runs any more. Whatever happened before, and more than once if need be.
    Task<void> end();

    std::uint64_t bytes_sent() const { return connection_ ? connection_->bytes_sent() : 0; }

 private:
    Task<error_code> send(const http::RequestHead& head, const http::Framing& framing, const net::Spool& body,
                          http::Fields trailers);
    Task<codec::HeadOr<http::ResponseHead>> read_head(std::string_view method);
    core::Failure failure(core::Failure::Cause cause) const { return core::Failure{cause, bytes_sent()}; }

    RequestContext& request_;
    std::optional<upstream::PooledConnection> connection_;
    std::optional<BodySender> sender_;  ///< of a large body; none: it was sent when the head was awaited
    std::optional<codec::BodyReader> body_;
    http::Framing response_framing_;
    std::optional<std::chrono::seconds> kept_;  ///< as the upstream says of the connection
    bool reusable_ = false;
};

/// Awaits `work`, which uses `attempt`, and then what the attempt may still be sending: however `work` ends, also when
/// this coroutine is being cancelled.
Task<void> joined(Attempt& attempt, Task<void> work);

}  // namespace oncegate::proxy
