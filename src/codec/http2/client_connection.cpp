#include "codec/http2/client_connection.hpp"

#include <boost/asio/co_spawn.hpp>
#include <charconv>
#include <list>

#include "async/event.hpp"
#include "async/exit_on_exception.hpp"
#include "base/clock.hpp"
#include "codec/http2/stream_base.hpp"
#include "http/field_values.hpp"
#include "http/message.hpp"

namespace oncegate::codec::http2 {

namespace {

constexpr std::uint32_t max_response_fields_bytes = 256U << 10;
/// The maximum number of response heads that the caller has not read. HEADERS frames are not subject to flow control.
constexpr std::size_t max_unread_heads = 16;
constexpr Timeout blocked_timeout{30'000};
/// How long a refused stream waits for the GOAWAY frame that can prove the refusal.
constexpr Timeout goaway_wait{1'000};
/// A connection is silent after this time without input. A PING delays a request by one round trip, but a keyed request
/// on a dead connection blocks its key.
constexpr Timeout max_immediate_silence{250};
constexpr Timeout max_queued_silence{1'000};
/// gRPC servers close the connection after more PING frames than this, unless they send HEADERS or DATA in between.
constexpr int max_pings_without_message = 2;

constexpr std::array<nghttp2_settings_entry, 3> client_settings{{
    {NGHTTP2_SETTINGS_ENABLE_PUSH, 0},
    {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, large_window_bytes},
    {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, max_response_fields_bytes},
}};

}  // namespace

class ClientSession final : public Session {
 public:
    ClientSession(net::BufferedStream connection, StreamRules stream_rules, Timeout timeout, Timeout idle)
        : Session(std::move(connection), Role::client, {timeout, idle, blocked_timeout}, client_settings),
          rules(stream_rules),
          started(executor()) {}

    static Task<void> run_and_close(std::shared_ptr<ClientSession> self) {
        co_await self->run();
        self->close();
    }

    bool is_usable() {
        const bool can_ping = pending_ping_ || pings_without_message_ < max_pings_without_message;
        return !has_ended() && !is_retired_ && !is_expiring() && nghttp2_session_check_request_allowed(native()) != 0 &&
               has_room_for(1) && (can_ping || !is_silent());
    }

    bool is_silent() const {
        const auto max_silence = rules.start == Start::immediate ? max_immediate_silence : max_queued_silence;
        return base::SteadyClock::coarse_now() - last_input_at_ > max_silence;
    }

    /// Requires is_usable(). Concurrent callers share one PING frame.
    Task<RequestStream::Ping> ping() {
        using enum RequestStream::Ping;
        if (!pending_ping_) {
            pending_ping_ = std::make_shared<async::Event>();
            ping_deadline_ = base::SteadyClock::now() + ping_timeout;
            ++pings_without_message_;
            nghttp2_submit_ping(native(), NGHTTP2_FLAG_NONE, nullptr);
            flush_soon();
        }
        const auto finished = pending_ping_;
        Timer timer(executor(), ping_deadline_);
        co_await finished->wait(timer);
        if (finished->is_set() && is_usable()) co_return acknowledged;
        retire();
        co_return finished->is_set() ? closing : unanswered;
    }

    std::size_t max_streams() const {
        const auto allowed = nghttp2_session_get_remote_settings(native(), NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS);
        return std::min<std::size_t>(allowed, max_client_streams);
    }

    /// Returns true if the limits allow `count` streams in addition to those that were reset.
    bool has_room_for(std::size_t count) const { return count + resets_ <= std::min(rules.limit, max_streams()); }
    std::size_t stream_count() const { return streams().size(); }
    void count_reset() { ++resets_; }

    /// Returns true if a GOAWAY frame proves that the server did not process the stream `id` (RFC 9113, section 6.8).
    /// A frame that also excludes a stream on which the server has responded proves nothing.
    bool is_excluded(std::int32_t id) const { return id > goaway_last_id_ && highest_answered_id_ <= goaway_last_id_; }
    /// Returns true if a GOAWAY frame can still exclude the stream `id`.
    bool may_be_excluded(std::int32_t id) const {
        return !has_ended() && id <= goaway_last_id_ && id > highest_answered_id_;
    }

    /// Stops new streams, and closes the connection when it has none.
    void retire() {
        is_retired_ = true;
        if (!streams().empty()) return;
        terminate(NGHTTP2_NO_ERROR);
        close();
    }

    const StreamRules rules;
    async::OneShot<bool> started;  ///< Whether the server's SETTINGS have arrived.

 private:
    /// Returns true if a timeout has expired but run() has not seen it yet.
    bool is_expiring() { return connection().stream().expired(); }

    void before_frame(const nghttp2_frame_hd& header) override {
        const bool is_message = header.type == NGHTTP2_HEADERS || header.type == NGHTTP2_DATA;
        // The server may receive a pending PING after it has sent this frame.
        if (is_message) pings_without_message_ = pending_ping_ ? 1 : 0;
        if (is_message || header.type == NGHTTP2_WINDOW_UPDATE)
            highest_answered_id_ = std::max(highest_answered_id_, header.stream_id);
    }

    void on_connection_frame(const nghttp2_frame& frame) override {
        if (frame.hd.type == NGHTTP2_PING && (frame.hd.flags & NGHTTP2_FLAG_ACK) != 0) finish_ping();
        if (frame.hd.type != NGHTTP2_GOAWAY) return;
        goaway_last_id_ = frame.goaway.last_stream_id;
        on_end();
    }

    /// Wakes the requests that wait for a PING acknowledgment or for GOAWAY.
    void on_end() override {
        finish_ping();
        for (auto* stream : streams()) stream->on_shutdown();
    }

    void finish_ping() {
        if (const auto finished = std::exchange(pending_ping_, nullptr)) finished->set();
    }

    void on_input() override {
        last_input_at_ = base::SteadyClock::coarse_now();
        if (has_peer_settings()) started.set(true);
    }

    void on_stream_removed() override {
        if (is_retired_) retire();
    }

    void close() {
        started.set(false);
        connection().stream().close();
        connection().stop_counting();
    }

    std::chrono::steady_clock::time_point last_input_at_;
    std::shared_ptr<async::Event> pending_ping_;
    std::chrono::steady_clock::time_point ping_deadline_;
    int pings_without_message_ = 0;
    std::size_t resets_ = 0;
    std::int32_t goaway_last_id_ = INT32_MAX;
    std::int32_t highest_answered_id_ = 0;
    bool is_retired_ = false;
};

namespace {

/// As the first base class, this keeps the session alive until StreamBase has been destroyed.
struct SessionOwner {
    std::shared_ptr<ClientSession> owned_session;
};

class SentRequest final : SessionOwner, public MessageStream<RequestStream> {
 public:
    explicit SentRequest(const std::shared_ptr<ClientSession>& session)
        : SessionOwner{session},
          MessageStream(*session, 0, max_response_fields_bytes),
          client_(*session),
          needs_ping_(session->is_silent()) {}

    ~SentRequest() override {
        if (has_started_head_ && !(has_received_end_ && close_code_ == NGHTTP2_NO_ERROR)) client_.count_reset();
    }

    Task<Ping> ping() override { return client_.ping(); }
    bool needs_ping() const override { return needs_ping_; }
    void retire_connection() override { client_.retire(); }

    void start_request(const http::RequestHead& head, BodyLength length) override {
        request_ = &head;
        request_length_ = length;
        is_head_request_ = head.method == "HEAD";
        is_safe_ = (is_head_request_ || head.method == "GET") && length == 0U && client_.rules.start == Start::queued;
    }

    std::optional<ReadResult> try_read(std::size_t min_bytes) override { return try_read_body(min_bytes); }
    Task<ReadResult> read(Timeout idle, std::size_t min_bytes) override { return read_body(idle, min_bytes); }
    Task<void> write(BodyPart part, Timeout idle) override { return write_body(part, idle); }

    Task<HeadResult> read_head(Timeout timeout) override {
        for (bool is_in_time = true;;) {
            const auto deadline = sent_at_ ? deadline_after(*sent_at_, timeout) : Clock::time_point::max();
            // A flood of informational responses must not extend the timeout.
            const bool is_late = !is_in_time || base::SteadyClock::coarse_now() > deadline;
            if (is_head_ready() && (has_head_ || !is_late)) co_return take_head();
            if (read_error_) break;
            if (is_late) co_return StreamError{StreamError::Kind::timeout};
            is_in_time = co_await wait(reader_, deadline);
        }
        // Some servers reset the streams that they refuse before they send GOAWAY.
        const auto deadline = Clock::now() + goaway_wait;
        while (awaits_goaway() && Clock::now() < deadline) co_await wait(reader_, deadline);
        co_return *read_error_;
    }

    void cancel() override {
        is_cancelled_ = true;
        wake(reader_);
        // A server may send its whole response before it has read the request. That response stays readable.
        abort(NGHTTP2_CANCEL);
    }

    http::SendState send_state() const override {
        if (!has_started_head_) return http::SendState::not_sent;
        // nghttp2 also reports this code for the streams that a GOAWAY frame excludes. The code alone is no proof,
        // because HAProxy sends it after its own upstream has received the request and closed the connection.
        const bool is_refused =
            close_code_ == NGHTTP2_REFUSED_STREAM && (client_.is_excluded(id()) || (is_safe_ && !has_any_field_));
        return is_refused ? http::SendState::refused : http::SendState::maybe_processed;
    }

    std::string_view invalid_field() const override { return invalid_field_; }

 private:
    bool awaits_goaway() const {
        return close_code_ == NGHTTP2_REFUSED_STREAM && send_state() == http::SendState::maybe_processed &&
               !is_cancelled_ && client_.may_be_excluded(id());
    }

    void on_shutdown() override { wake(reader_); }
    void on_invalid_field(std::string_view name) override { invalid_field_ = name; }

    /// A head without a body is a complete response for the next recipient, so it is held back until END_STREAM.
    bool is_head_ready() const {
        if (heads_.empty()) return false;
        const int status = heads_.front().status;
        const bool has_body = declared_length_ != 0U && http::response_has_body(is_head_request_ ? "HEAD" : "", status);
        return status < 200 || has_body || has_received_end_;
    }

    http::ResponseHead take_head() {
        auto head = std::move(heads_.front());
        heads_.pop_front();
        return head;
    }

    void send_head(bool ends_stream) override {
        const bool is_immediate = client_.rules.start == Start::immediate;
        // The server may have lowered its limit since the stream was reserved.
        if (client_.has_ended() || nghttp2_session_check_request_allowed(client_.native()) == 0 ||
            (is_immediate && (client_.is_blocked() || !client_.has_room_for(client_.stream_count()))))
            return reject_locally();
        const bool is_grpc = http::is_grpc(request_->fields);
        FieldList fields(request_->fields);
        fields.add(":method", request_->method);
        fields.add(":scheme", client_.connection().stream().encrypted() ? "https" : "http");
        fields.add(":authority", request_->fields.find("Host").value_or(""));
        fields.add(":path", request_->target);
        fields.add_all(request_->fields, request_length_, request_length_ != 0U && !is_grpc);
        if (is_grpc) fields.add("te", "trailers");  // gRPC servers require this hop-by-hop field.
        // A server may close the connection over a head that exceeds its limit, so such a request must be alone.
        const auto max_bytes =
            nghttp2_session_get_remote_settings(client_.native(), NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE);
        if (client_.rules.limit > 1 && fields.section_bytes() > max_bytes) return reject_locally();
        submit_head(fields, true, ends_stream);
        if (!is_immediate) return;
        client_.flush();
        if (!has_started_head_) reject_locally();
    }

    /// Fails a request whose HEADERS frame has not been sent. nghttp2 removes such a frame from its queue.
    void reject_locally() { abort(NGHTTP2_CANCEL); }

    void on_write_end() override {
        if (!sent_at_) sent_at_ = base::SteadyClock::coarse_now();
        // A head that is still queued must not be sent after the caller has been told that it was not.
        if (write_failed_ && !has_started_head_ && !is_closed()) reject_locally();
        // The response timeout starts now, also for a head that is held back.
        if (!has_head_ || !heads_.empty()) wake(reader_);
    }

    void on_field(std::string_view name, std::string_view value) override {
        has_any_field_ = true;
        if (name != ":status") return head_.fields.add(name, value);
        std::from_chars(value.begin(), value.end(), head_.status);
        head_.fields.reserve(12, 384);
    }

    bool on_head(bool is_too_large) override {
        auto head = std::exchange(head_, {});
        const bool is_valid_status = head.status >= 100 && head.status <= 999 && head.status != 101;
        if (is_too_large || !is_valid_status || heads_.size() >= max_unread_heads) {
            fail_read(malformed("The response headers are too large, too many or have an invalid status."));
            abort(NGHTTP2_PROTOCOL_ERROR);
            return false;
        }
        const bool is_final = head.status >= 200;
        if (!is_final) declared_length_.reset();
        if (has_received_end_ && !is_head_request_ && head.status != 304) declared_length_ = 0;
        head.version = http::HttpVersion::http2;
        head.reason = http::reason_phrase(head.status);
        heads_.push_back(std::move(head));
        return is_final;
    }

    ClientSession& client_;
    const http::RequestHead* request_ = nullptr;
    BodyLength request_length_;
    http::ResponseHead head_;  ///< The head that is being received.
    std::list<http::ResponseHead> heads_;
    std::string invalid_field_;
    std::optional<Clock::time_point> sent_at_;
    bool needs_ping_;
    bool is_head_request_ = false;
    bool is_safe_ = false;  ///< The request has no key and no effect, so a false refusal is harmless.
    bool is_cancelled_ = false;
    bool has_any_field_ = false;
};

}  // namespace

Task<std::unique_ptr<ClientConnection>> ClientConnection::open(net::BufferedStream connection, StreamRules rules,
                                                               Timeout timeout, Timeout idle) {
    const auto session = std::make_shared<ClientSession>(std::move(connection), rules, timeout, idle);
    auto opened = std::make_unique<ClientConnection>(session);
    // The task is not in a TaskSet, because a reload destroys the pool without waiting. It owns everything it uses.
    asio::co_spawn(session->executor(), ClientSession::run_and_close(session), [](const std::exception_ptr& error) {
        async::exit_on_exception("HTTP/2 upstream connection", error);
    });
    const bool has_started = co_await session->started.get();
    if (!has_started) opened.reset();
    co_return opened;
}

ClientConnection::~ClientConnection() { session_->retire(); }

std::unique_ptr<RequestStream> ClientConnection::open_stream() {
    if (!session_->is_usable() || !session_->has_room_for(session_->stream_count() + 1)) return nullptr;
    if (session_->rules.start == Start::immediate && session_->is_blocked()) return nullptr;
    return std::make_unique<SentRequest>(session_);
}

std::size_t ClientConnection::max_streams() const { return session_->max_streams(); }
bool ClientConnection::is_usable() const { return session_->is_usable(); }
bool ClientConnection::has_streams() const { return session_->stream_count() > 0; }
bool ClientConnection::is_silent() const { return session_->is_silent(); }

}  // namespace oncegate::codec::http2
