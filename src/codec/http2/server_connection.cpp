#include "codec/http2/server_connection.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "async/child_task.hpp"
#include "async/task_set.hpp"
#include "base/clock.hpp"
#include "codec/http2/stream_base.hpp"
#include "codec/request_target.hpp"
#include "http/field_values.hpp"
#include "http/message.hpp"
#include "net/buffered_stream.hpp"

namespace oncegate::codec::http2 {

namespace {

constexpr std::uint32_t max_streams = 128;
/// The server discards up to this much of an unread body before it resets the stream. Some clients ignore a response
/// that is followed by a reset, although RFC 9113, section 8.1, forbids that.
constexpr std::uint64_t max_discarded_body_bytes = 256U << 10;
constexpr std::size_t max_discarded_line_bytes = 256;
constexpr Timeout discard_timeout{2'000};
constexpr std::size_t discarding_stream_bytes = 4U << 10;
constexpr net::LingerTimeouts linger_timeouts{std::chrono::seconds(1), std::chrono::seconds(2)};

class ReceivedRequest final : public MessageStream<ServerStream> {
 public:
    ReceivedRequest(Session& session, std::int32_t id, const ServerLimits& limits)
        : MessageStream(session, id, limits.head_bytes) {
        min_rate_ = MinimumRate(limits.min_body_rate);
        request_.version = http::HttpVersion::http2;
        request_.fields.reserve(16, 512);
    }

    bool has_head() const { return has_head_; }
    const std::optional<StreamError>& head_error() const { return head_error_; }
    /// Returns true if the response is complete and the client is still sending a body that can be discarded.
    bool should_discard() const {
        return has_sent_end() && !is_closed() && !read_error_ && !expects_continue_ &&
               declared_length_ <= max_discarded_body_bytes;
    }

    /// Frees the heads after the handler has returned, because the budget no longer counts them.
    void start_discarding() {
        std::exchange(request_, {});
        std::exchange(response_, {});
        fixed_bytes_ = discarding_stream_bytes;
        update_charge();
    }

    const http::RequestHead& request() const override { return request_; }
    std::uint64_t bytes_sent() const override { return bytes_sent_; }
    bool waits_for_client() const override { return waits_for_peer(); }
    void reset() override { abort(NGHTTP2_INTERNAL_ERROR); }
    void cancel() override { fail_read({StreamError::Kind::truncated, "The body is incomplete."}); }
    /// An unread body does not affect other streams, so the connection stays open.
    void close_after_response() override {}

    RequestLine discarded_line() const override {
        const auto& head = discarded_ ? *discarded_ : request_;
        return {head.method, head.target};
    }

    PeerInfo peer() const override {
        const auto& stream = session_.connection().stream();
        return {stream.peer_address(), stream.encrypted(), stream.peer_certificate()};
    }

    std::optional<ReadResult> try_read(std::size_t min_bytes) override {
        if (std::exchange(expects_continue_, false) && !has_submitted_head_) submit_informational(100, {});
        // The data before an error is discarded, because the request must not be forwarded.
        return read_error_ ? ReadResult(*read_error_) : try_read_body(min_bytes);
    }

    Task<ReadResult> read(Timeout idle, std::size_t min_bytes) override {
        auto part = try_read(min_bytes);
        if (!part) part = co_await read_body(idle, min_bytes);
        if (part->has_error()) fail_read(part->error());
        co_return *part;
    }

    Task<void> send_informational(http::ResponseHead head, Timeout idle) override {
        submit_informational(head.status, head.fields);
        return wait_written(idle);
    }

    void start_response(http::ResponseHead head, BodyLength length) override {
        response_ = std::move(head);
        has_body_ = !is_head_request_ && http::response_has_body(request_.method, response_.status);
        if (response_.status != 204) response_length_ = length;
    }

    Task<void> write(BodyPart part, Timeout idle) override {
        if (!has_body_) {
            part.data = {};
            outgoing_trailers_ = {};
        }
        return write_body(part, idle);
    }

    Task<void> wait_disconnect(std::optional<Timeout>) override {
        for (bool is_cancelled = false; !is_cancelled && !write_failed_;) {
            co_await wait(close_watcher_, Clock::time_point::max());
            const auto state = co_await asio::this_coro::cancellation_state;
            is_cancelled = state.cancelled() != asio::cancellation_type::none;
        }
    }

 private:
    void on_field(std::string_view name, std::string_view value) override {
        if (name == ":method") {
            request_.method = value;
        } else if (name == ":path") {
            request_.target = value;
        } else if (name == ":scheme") {
            if (!base::iequals(value, "http") && !base::iequals(value, "https"))
                head_error_ = malformed("The :scheme pseudo-header must be http or https.");
        } else if (name == ":authority") {
            request_.fields.add("host", value);
        } else if (const auto host = name == "host" ? request_.fields.find("host") : std::nullopt) {
            if (!base::iequals(*host, value)) head_error_ = malformed("The Host header must be equal to :authority.");
        } else if (name == "cookie") {
            if (cookie_.empty()) request_.fields.add(name, value);  // A single field keeps its position.
            if (value.empty()) return;  // A field value must not end with the space of the separator.
            cookie_.append(cookie_.empty() ? "" : "; ").append(value);  // RFC 9113, section 8.2.3
        } else {
            request_.fields.add(name, value);
        }
    }

    bool on_head(bool is_too_large) override {
        if (!cookie_.empty() && request_.fields.find("cookie") != cookie_) request_.fields.set("cookie", cookie_);
        std::string().swap(cookie_);
        if (request_.method == "CONNECT") request_.target = request_.fields.find("host").value_or("");
        if (has_received_end_) declared_length_ = 0;
        expects_continue_ =
            !has_received_end_ && base::iequals(request_.fields.find("expect").value_or(""), "100-continue");
        if (const auto valid = validate_target(request_); !valid) head_error_ = valid.error();
        if (is_too_large)
            head_error_ = malformed("The header section exceeds the size limit. Send fewer or smaller headers.", 431);
        if (head_error_) {
            // The method still determines whether the error response has a body.
            is_head_request_ = request_.method == "HEAD";
            const bool is_grpc = http::is_grpc(request_.fields);
            discarded_ = std::make_unique<http::RequestHead>();
            discarded_->method = request_.method.substr(0, max_discarded_line_bytes);
            discarded_->target = request_.target.substr(0, max_discarded_line_bytes);
            request_ = {{}, {}, http::HttpVersion::http2, {}};
            if (is_grpc) request_.fields.add("content-type", "application/grpc");  // This selects the error format.
        }
        return true;
    }

    void submit_informational(int status, const http::Fields& head_fields) {
        if (write_failed_ || (status == 100 && std::exchange(has_sent_continue_, true))) return;
        const fmt::format_int status_text(status);
        FieldList fields(head_fields);
        fields.add(":status", status_text.c_str());
        fields.add_all(head_fields, std::nullopt, false);
        submit_head(fields, false, false);
        session_.flush_soon();
    }

    void send_head(bool ends_stream) override {
        const fmt::format_int status(response_.status);
        FieldList fields(response_.fields);
        fields.add(":status", status.c_str());
        fields.add_all(response_.fields, response_length_, !http::is_grpc(response_.fields));
        submit_head(fields, true, ends_stream);
    }

    void on_write_end() override {
        if (write_failed_) abort(NGHTTP2_CANCEL);
    }

    http::RequestHead request_;
    std::unique_ptr<http::RequestHead> discarded_;  ///< The method and target of an invalid head.
    http::ResponseHead response_;
    BodyLength response_length_;
    std::optional<StreamError> head_error_;
    std::string cookie_;
    bool expects_continue_ = false;
    bool has_sent_continue_ = false;
    bool is_head_request_ = false;
    bool has_body_ = false;
};

std::array<nghttp2_settings_entry, 2> server_settings(const ServerLimits& limits) {
    const auto head_bytes = static_cast<std::uint32_t>(std::min<std::size_t>(limits.head_bytes, UINT32_MAX));
    return {
        {{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, max_streams}, {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, head_bytes}}};
}

/// Describes an error code that the server has sent (RFC 9113, section 7). `scope` is "stream" or "connection".
std::string refusal_reason(std::string_view scope, std::uint32_t error_code) {
    std::string_view cause = "The client sent an invalid header or frame";
    if (error_code == NGHTTP2_NO_ERROR) cause = "The request headers were not received before the timeout expired";
    if (error_code == NGHTTP2_REFUSED_STREAM) cause = "The proxy has reached a concurrency limit or is shutting down";
    if (error_code == NGHTTP2_ENHANCE_YOUR_CALM) cause = "The client sent oversized headers or too many frames";
    return fmt::format("{}. The HTTP/2 {} was closed with {}.", cause, scope, nghttp2_http2_strerror(error_code));
}

}  // namespace

class ServerSession final : public Session {
 public:
    ServerSession(net::BufferedStream connection, RequestHandler& handler, const ServerLimits& limits)
        : Session(std::move(connection), Role::server, {limits.head, limits.keep_alive, limits.write_idle},
                  server_settings(limits), handler.consumer()),
          handler_(handler),
          handlers_(executor(), [this](const std::exception_ptr& error) { handler_error_ = error; }),
          write_idle_(limits.write_idle) {}

    Task<void> serve() {
        co_await run();
        starting_.clear();
        // A client sends WINDOW_UPDATE frames while it reads. After a close, they would reset the connection.
        if (!has_failed()) co_await net::wait_until_delivered(connection(), write_idle_);
        co_await net::lingering_close(connection(), linger_timeouts);
        // Until its handlers have returned, the connection counts towards the connection limit.
        co_await handlers_.wait_empty();
        if (handler_error_) std::rethrow_exception(handler_error_);
    }

    Task<void> cancel_handlers() {
        end();
        starting_.clear();
        connection().stream().reset();
        handlers_.cancel_all();
        return handlers_.wait_empty();
    }

    void drain() {
        if (has_ended() || std::exchange(is_draining_, true)) return;
        const auto last_stream = nghttp2_session_get_last_proc_stream_id(native());
        nghttp2_submit_goaway(native(), NGHTTP2_FLAG_NONE, last_stream, NGHTTP2_NO_ERROR, nullptr, 0);
        flush_soon();
    }

 private:
    /// A new stream must have a higher identifier than all earlier ones (RFC 9113, section 5.1.1). nghttp2 ignores a
    /// violation, because it cannot tell a skipped identifier from a stream that the server has reset.
    void before_frame(const nghttp2_frame_hd& header) override {
        if (header.type != NGHTTP2_HEADERS) return;
        const auto id = header.stream_id;
        if (id > skipped_.first && id < skipped_.second)
            nghttp2_session_terminate_session(native(), NGHTTP2_PROTOCOL_ERROR);
        if (id - highest_id_ > 2) skipped_ = {highest_id_, id};
        highest_id_ = std::max(highest_id_, id);
    }

    void on_new_stream(std::int32_t id) override {
        // nghttp2 does not count a stream that the client has reset, but its handler may still be running.
        const bool is_full = streams().size() >= max_streams &&
                             std::ranges::count(streams(), false, &StreamListener::has_sent_end) >= max_streams;
        if (is_full || is_draining_) {
            nghttp2_submit_rst_stream(native(), NGHTTP2_FLAG_NONE, id, NGHTTP2_REFUSED_STREAM);
            return;
        }
        starting_.push_back(std::make_unique<ReceivedRequest>(*this, id, handler_.limits()));
    }

    /// Reports the refusals that no handler sees. nghttp2 makes most of them itself.
    void on_control_frame_sent(const nghttp2_frame& frame) override {
        if (frame.hd.type == NGHTTP2_RST_STREAM) {
            const auto code = frame.rst_stream.error_code;
            const auto line = starting_line(frame.hd.stream_id);
            if (line || code == NGHTTP2_REFUSED_STREAM)
                handler_.on_refused(line.value_or(RequestLine()), refusal_reason("stream", code));
        } else if (frame.hd.type == NGHTTP2_GOAWAY) {
            const auto code = frame.goaway.error_code;
            const auto line = starting_line(highest_id_);
            if (code != NGHTTP2_NO_ERROR || (line && !is_draining_))
                handler_.on_refused(line.value_or(RequestLine()), refusal_reason("connection", code));
        }
    }

    /// Returns the method and target of the stream `id`, if it is waiting for a handler.
    std::optional<RequestLine> starting_line(std::int32_t id) const {
        for (const auto& request : starting_) {
            if (request && request->id() == id) return request->discarded_line();
        }
        return std::nullopt;
    }

    /// Starts handlers only after a whole read, so that a request that was reset immediately costs almost nothing.
    void on_input() override {
        for (auto& request : starting_) {
            if (request->is_closed()) request.reset();
            if (request && request->has_head()) handlers_.spawn(handle(std::move(request)));
        }
        std::erase(starting_, nullptr);
    }

    bool is_receiving_head() const override { return !starting_.empty(); }

    Task<void> handle(std::unique_ptr<ReceivedRequest> request) {
        const auto& error = request->head_error();
        co_await (error ? handler_.reject(*request, *error) : handler_.handle(*request));
        if (request->should_discard()) request->start_discarding();
        const auto deadline = base::SteadyClock::now() + discard_timeout;
        for (std::uint64_t discarded = 0; request->should_discard() && discarded < max_discarded_body_bytes;) {
            const auto remaining = std::chrono::ceil<Timeout>(deadline - base::SteadyClock::now());
            const auto part = co_await request->read(remaining, 1);
            if (part) discarded += part->data.size();
        }
        request->abort(!request->has_sent_end() ? NGHTTP2_INTERNAL_ERROR : NGHTTP2_NO_ERROR);
    }

    RequestHandler& handler_;
    std::vector<std::unique_ptr<ReceivedRequest>> starting_;  ///< Requests that have no handler yet.
    async::TaskSet handlers_;
    std::exception_ptr handler_error_;
    Timeout write_idle_;
    std::int32_t highest_id_ = 0;
    std::pair<std::int32_t, std::int32_t> skipped_;  ///< The identifiers before and after the latest gap.
    bool is_draining_ = false;
};

ServerConnection::ServerConnection(net::BufferedStream connection, RequestHandler& handler)
    : session_(std::make_unique<ServerSession>(std::move(connection), handler, handler.limits())) {}

ServerConnection::~ServerConnection() = default;

Task<void> ServerConnection::serve() {
    return async::on_exception(session_->serve(), [this] { return session_->cancel_handlers(); });
}

void ServerConnection::refuse() {
    session_->serialize();  // The connection must start with SETTINGS.
    session_->terminate(NGHTTP2_REFUSED_STREAM);
}

void ServerConnection::drain() { session_->drain(); }

}  // namespace oncegate::codec::http2
