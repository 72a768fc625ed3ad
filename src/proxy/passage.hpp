#pragma once
// One try of a plain request: over one connection to the upstream, body and answer at once, or a tunnel.

#include <optional>

#include "async/task.hpp"
#include "codec/http1/head_reader.hpp"
#include "proxy/upload.hpp"

namespace oncegate::proxy {

/// Whether anything follows a request's head.
bool has_content(http::Framing framing);

/// Waits for a small body as a whole, for the beginning of any other: what a client takes long to send must not keep a
/// connection of the upstream's pool from others. False when the request is over, as nothing will come.
Task<bool> await_content(RequestContext& request);

/// Lives in the frame that awaits run(); used once. Must be joined when run() threw.
class Passage {
 public:
    Passage(RequestContext& request, upstream::PooledConnection upstream, http::Upgrade upgrade)
        : request_(request), upstream_(std::move(upstream)), upgrade_(upgrade) {}

    enum class Repeat : std::uint8_t { forbidden, allowed };
    enum class End : std::uint8_t {
        over,       ///< the client has its answer, or nobody is there to have it
        no_answer,  ///< no byte of an answer came through, and that may be repeated
    };
    /// `repeat`: whether it may end with no_answer. The report's wait for the upstream has begun.
    Task<End> run(Repeat repeat);

    /// Ends the upload if it still runs.
    Task<Uploaded> join();

 private:
    Task<codec::HeadOr<http::ResponseHead>> ask(const http::RequestHead& head);
    /// The answer's head; nothing for a client that has left meanwhile.
    Task<codec::HeadOr<http::ResponseHead>> await_head();
    bool is_at_hand(http::Framing framing);
    void close_if_unread();
    Task<End> without_head(const codec::NoHead& why, Repeat repeat);
    Task<void> pass_down(const http::ResponseHead& received, http::Framing framing);
    Task<void> switch_protocols(const http::ResponseHead& received);

    RequestContext& request_;
    upstream::PooledConnection upstream_;
    http::Upgrade upgrade_;
    std::optional<Upload> upload_;     ///< of a request that is not at hand as a whole
    Uploaded sent_ = Uploaded::whole;  ///< without one: whether it went out whole
    bool abandoned_ = false;           ///< the client did not wait for its answer
};

}  // namespace oncegate::proxy
