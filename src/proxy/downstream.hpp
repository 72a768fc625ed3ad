#pragma once
// The client's stream with the configured timeouts, body limit, trusted proxies and CORS fields applied.

#include "async/work_queue.hpp"
#include "codec/stream.hpp"
#include "config/config.hpp"
#include "http/routing/client_address.hpp"
#include "http/routing/cors.hpp"
#include "observe/observer.hpp"
#include "proxy/rejection.hpp"

namespace oncegate::proxy {

/// The client side of one request. Writes after a client disconnect are ignored, so that the caller can still read and
/// record the upstream response. Its account holds the resources of the request.
class Downstream final : public async::Consumer {
 public:
    /// The arguments must outlive the object.
    Downstream(codec::ServerStream& stream, const config::Server& server, const config::Listener& listener,
               async::OverloadManager& overload, async::ClientId client);

    codec::ServerStream& stream() const { return stream_; }
    const http::RequestHead& request() const { return request_; }
    /// Returns the other end of the connection, which may be another proxy.
    const http::Peer& peer() const { return peer_; }
    /// Returns the address of the client behind any trusted proxies.
    std::string address() const { return http::client_address(peer_, request_.fields, server_.trusted_proxies); }
    /// Returns the scheme that the original client used: "http" or "https".
    std::string_view scheme() const { return http::client_scheme(peer_, request_.fields, server_.trusted_proxies); }
    /// Returns the host and optional port that the original client requested.
    std::string_view host() const { return http::client_host(peer_, request_); }

    /// Makes read() use the body limit and idle timeout of `route` instead of the server's. If the route has
    /// `authorize`, only a peer in `trusted_proxies` may report the host from then on.
    void use_settings_of(const config::Route& route);
    /// Reads the next part of the request body (see codec::Stream::read) and enforces `limits.request_body`.
    /// If `min_bytes` is zero, returns an empty part instead of waiting.
    Task<Result<codec::BodyPart, Rejection>> read(std::size_t min_bytes = 1);
    bool exceeds_body_limit() const { return stream_.declared_length().value_or(bytes_received_) > body_limit_; }
    /// Exempts later reads from `timeouts.body_idle` and `limits.min_body_rate`. The caller must limit the idle time.
    void disable_read_timeout() { body_idle_ = std::chrono::years(1); }

    /// Reports the request body and the response status to `observer`, which must outlive all reads and writes.
    void set_observer(observe::Observer& observer) { observer_ = &observer; }
    /// Returns null unless the request has a route and an unsafe method.
    observe::Observer* observer() const { return observer_; }

    void set_cors(std::optional<http::CorsHeaders> cors) { cors_ = std::move(cors); }
    /// Declares that the response does not come from the upstream. On a route without `cors`, an origin that the
    /// upstream's preflight response allows may then read it.
    void mark_own_response() { is_own_response_ = true; }
    /// See RouteContext::mark_if_private().
    void mark_if_private(http::Fields& fields) const {
        if (cors_) cors_->mark_if_private(fields);
    }
    /// Sends a complete response, adding Date if it is missing. `body` must stay valid until the task ends.
    Task<void> send(http::ResponseHead head, std::string_view body, http::Fields trailers = http::Fields());
    /// Sends `rejection` in the error format of `route`, which may be null.
    Task<void> reject(Rejection rejection, const config::Route* route);
    /// Returns false if the budget has no room for a response body of `bytes`. Writes are otherwise counted unchecked.
    bool reserve_response(std::uint64_t bytes) { return response_memory_.try_resize(bytes); }
    /// Returns false for an HTTP/1.0 client, whose protocol has no trailers.
    bool accepts_trailers() const { return request_.version != http::HttpVersion::http10; }
    /// Sets the response head. With `trailers` that the client accepts, the length is not declared, so that HTTP/1.1
    /// can carry them.
    void start_response(http::ResponseHead head, codec::BodyLength length, http::Fields trailers = http::Fields());
    /// Sets the trailers of a response that has started.
    void set_trailers(http::Fields trailers);
    Task<void> write(std::string_view data) { return write_part({data, false}); }
    Task<void> finish(std::string_view data) { return write_part({data, true}); }

    /// Runs `job` as async::WorkQueue::run() does. The request can be shed while it waits, because it keeps its
    /// buffers.
    Task<bool> run_queued(async::WorkQueue& queue, std::function<void()> job, std::chrono::milliseconds timeout);
    /// Exempts the request from shedding. Set it while the request has a claim, or a response that a retry would miss.
    void protect_from_shedding(bool is_protected) { is_protected_ = is_protected; }
    bool is_protected() const { return is_protected_; }
    /// Makes shedding call `stop` instead of interrupting the client's stream, even if no read or write is waiting. An
    /// empty function restores the default.
    void on_shedding(std::function<void()> stop) { on_shedding_ = std::move(stop); }
    std::uint64_t bytes_transferred() const override { return bytes_received_ + stream_.bytes_sent(); }
    bool can_shed() const override {
        return !is_protected_ && (queue_wait_ || on_shedding_ || stream_.waits_for_client());
    }
    /// Marks a tunnel or event stream that does not end by itself, and that its client can open again.
    void mark_subscription() { is_subscription_ = true; }
    /// Ends the request if it is a subscription that has transferred nothing since the previous call.
    void end_idle_subscription();
    void mark_abandoned() { is_abandoned_ = true; }
    bool is_abandoned() const override { return is_abandoned_; }
    bool disconnected() const { return stream_.write_failed(); }

    /// Returns the status of the response, or zero if none was started.
    int status() const { return status_; }
    /// Returns the `grpc-status` of the response, if it has one.
    std::optional<unsigned> grpc_status() const { return grpc_status_; }
    std::uint64_t bytes_received() const { return bytes_received_; }
    void count_received(std::uint64_t bytes) { bytes_received_ += bytes; }

 private:
    Task<void> write_part(codec::BodyPart part);
    void interrupt() override;

    codec::ServerStream& stream_;
    const http::RequestHead& request_;
    const config::Server& server_;
    std::uint64_t body_limit_ = server_.limits.request_body;
    std::chrono::milliseconds body_idle_ = server_.timeouts.body_idle;
    http::Peer peer_;
    observe::Observer* observer_ = nullptr;
    std::optional<http::CorsHeaders> cors_;
    std::uint64_t bytes_received_ = 0;
    int status_ = 0;
    std::optional<unsigned> grpc_status_;
    async::Charge response_memory_{&account(), async::Resource::memory};
    std::function<void()> on_shedding_;
    std::optional<async::Event> queue_wait_;  ///< Present during run_queued().
    std::optional<std::uint64_t> bytes_at_idle_check_;
    bool is_own_response_ = false;
    bool is_subscription_ = false;
    bool is_protected_ = false;
    bool is_abandoned_ = false;
};

/// Returns the URL of the built-in policy page, using the scheme and host of the client's request.
std::string built_in_policy_page(const Downstream& client);

/// Renders a problem with the template of `route`, or as a problem document in `format` if there is none. A gRPC client
/// gets a gRPC status instead. `route` may be null, and `client` is null if `request` is sent in the background.
codec::BufferedResponse render(const core::Problem& problem, core::ErrorFormat format, const config::Route* route,
                               const http::RequestHead& request, const Downstream* client);

/// Returns the current time in that format. The text is cached and is valid until the next call on this thread.
std::string_view http_date_now();

}  // namespace oncegate::proxy
