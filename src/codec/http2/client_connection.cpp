#include "codec/http2/client_connection.hpp"

#include <boost/asio/co_spawn.hpp>
#include <charconv>
#include <list>

#include "async/coarse_clock.hpp"
#include "async/one_shot.hpp"
#include "codec/http2/stream_base.hpp"
#include "http/grpc.hpp"
#include "http/status.hpp"

namespace oncegate::codec::http2 {

namespace {

constexpr std::uint32_t max_response_fields_bytes = 256U << 10;
/// The maximum number of response heads that the caller has not read. HEADERS frames are not subject to flow control.
constexpr std::size_t max_unread_heads = 16;
constexpr Timeout blocked_timeout{30'000};

constexpr std::array<nghttp2_settings_entry, 3> client_settings{{
    {NGHTTP2_SETTINGS_ENABLE_PUSH, 0},
    {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, large_window_bytes},
    {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, max_response_fields_bytes},
}};

}  // namespace

class ClientSession final : public Session {
 public:
    ClientSession(net::BufferedStream connection, Timeout timeout, Timeout idle)
        : Session(std::move(connection), Role::client, {timeout, idle, blocked_timeout}, client_settings),
          started(executor()) {}

    static Task<void> run_and_close(std::shared_ptr<ClientSession> self) {
        co_await self->run();
        self->close();
    }

    bool is_usable() {
        return !has_ended() && !is_retired_ && !is_expiring() && nghttp2_session_check_request_allowed(native()) != 0;
    }

    std::size_t max_streams() const {
        const auto allowed = nghttp2_session_get_remote_settings(native(), NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS);
        return std::min<std::size_t>(allowed, max_client_streams);
    }

    bool has_capacity(std::size_t limit) const { return streams().size() < std::min(limit, max_streams()); }

    /// Stops new streams, and closes the connection when it has none.
    void retire() {
        is_retired_ = true;
        if (!streams().empty()) return;
        terminate(NGHTTP2_NO_ERROR);
        close();
    }

    async::OneShot<bool> started;  ///< Whether the server's SETTINGS have arrived.

 private:
    /// Returns true if a timeout has expired but run() has not seen it yet.
    bool is_expiring() { return connection().stream().expired(); }

    void on_input() override {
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

    bool is_retired_ = false;
};

namespace {

/// As the first base class, this keeps the session alive until StreamBase has been destroyed.
struct SessionOwner {
    std::shared_ptr<ClientSession> owned_session;
};

class SentRequest final : SessionOwner, public MessageStream<ClientStream> {
 public:
    SentRequest(const std::shared_ptr<ClientSession>& session, Start start)
        : SessionOwner{session},
          MessageStream(*session, 0, max_response_fields_bytes),
          client_(*session),
          start_(start) {}

    ~SentRequest() override {
        // If nothing at all has arrived since the request was sent, the network path may have failed.
        if (has_timed_out_ && client_.read_count() == read_count_at_start_) client_.retire();
    }

    void start_request(const http::RequestHead& head, BodyLength length) override {
        request_ = &head;
        request_length_ = length;
        is_head_request_ = head.method == "HEAD";
    }

    std::optional<ReadResult> try_read(std::size_t min_bytes) override { return try_read_body(min_bytes); }
    Task<ReadResult> read(Timeout idle, std::size_t min_bytes) override { return read_body(idle, min_bytes); }
    Task<void> write(BodyPart part, Timeout idle) override { return write_body(part, idle); }

    Task<HeadResult> read_head(Timeout timeout) override {
        for (bool is_in_time = true;;) {
            const auto deadline = sent_at_ ? deadline_after(*sent_at_, timeout) : Clock::time_point::max();
            // A flood of informational responses must not extend the timeout.
            const bool is_late = !is_in_time || async::coarse_now() > deadline;
            if (is_head_ready() && (has_head_ || !is_late)) co_return take_head();
            if (read_error_) co_return *read_error_;
            if (is_late) break;
            is_in_time = co_await wait(reader_, deadline);
        }
        has_timed_out_ = true;
        co_return StreamError{StreamError::Kind::timeout};
    }

    void cancel() override {
        // A server may send its whole response before it has read the request. That response stays readable.
        abort(NGHTTP2_CANCEL);
    }

    http::SendState send_state() const override {
        if (!has_started_head_)
            return is_closed() && !is_cancelled() ? http::SendState::refused : http::SendState::not_sent;
        // nghttp2 also reports this code for the streams above the last stream identifier of a GOAWAY.
        const bool is_refused = close_code_ == NGHTTP2_REFUSED_STREAM && !has_any_field_;
        return is_refused ? http::SendState::refused : http::SendState::maybe_processed;
    }

 private:
    bool is_cancelled() const { return !close_code_ && !is_rejected_locally_; }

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
        if (client_.has_ended() || nghttp2_session_check_request_allowed(client_.native()) == 0 ||
            (start_ == Start::immediate && client_.is_blocked()))
            return reject_locally();
        const bool is_grpc = http::is_grpc(request_->fields);
        FieldList fields(request_->fields);
        fields.add(":method", request_->method);
        fields.add(":scheme", client_.connection().stream().encrypted() ? "https" : "http");
        fields.add(":authority", request_->fields.find("Host").value_or(""));
        fields.add(":path", request_->target);
        fields.add_all(request_->fields, request_length_, request_length_ != 0U && !is_grpc);
        if (is_grpc) fields.add("te", "trailers");  // gRPC servers require this hop-by-hop field.
        read_count_at_start_ = client_.read_count();
        submit_head(fields, true, ends_stream);
        if (start_ == Start::queued) return;
        client_.flush();
        if (!has_started_head_) reject_locally();
    }

    /// Fails a request whose HEADERS frame has not been sent. nghttp2 removes such a frame from its queue.
    void reject_locally() {
        is_rejected_locally_ = true;
        abort(NGHTTP2_CANCEL);
    }

    void on_write_end() override {
        if (!sent_at_) sent_at_ = async::coarse_now();
        // A head that is still queued must not be sent after the caller has been told that it was not.
        if (write_failed_ && !has_started_head_ && !is_closed()) reject_locally();
        if (!has_head_) wake(reader_);
    }

    void on_field(std::string_view name, std::string_view value) override {
        has_any_field_ = true;
        if (name != ":status") return head_.fields.add(name, value);
        std::from_chars(value.begin(), value.end(), head_.status);
        head_.fields.reserve(12, 384);
    }

    bool on_head(bool is_too_large) override {
        auto head = std::exchange(head_, {});
        const bool is_valid_status = head.status >= 100 && head.status <= 599 && head.status != 101;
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
    std::optional<Clock::time_point> sent_at_;
    std::uint64_t read_count_at_start_ = 0;
    Start start_;
    bool is_head_request_ = false;
    bool is_rejected_locally_ = false;
    bool has_any_field_ = false;
    bool has_timed_out_ = false;
};

}  // namespace

Task<std::unique_ptr<ClientConnection>> ClientConnection::open(net::BufferedStream connection, Timeout timeout,
                                                               Timeout idle) {
    const auto session = std::make_shared<ClientSession>(std::move(connection), timeout, idle);
    auto opened = std::make_unique<ClientConnection>(session);
    // The task is not in a TaskSet, because a reload destroys the pool without waiting. It owns everything it uses.
    asio::co_spawn(session->executor(), ClientSession::run_and_close(session), [](const std::exception_ptr& error) {
        if (error) std::rethrow_exception(error);
    });
    const bool has_started = co_await session->started.get();
    if (!has_started) opened.reset();
    co_return opened;
}

ClientConnection::~ClientConnection() { session_->retire(); }

std::unique_ptr<ClientStream> ClientConnection::open_stream(std::size_t limit, Start start) {
    if (!session_->is_usable() || !session_->has_capacity(limit)) return nullptr;
    if (start == Start::immediate && session_->is_blocked()) return nullptr;
    return std::make_unique<SentRequest>(session_, start);
}

std::size_t ClientConnection::max_streams() const { return session_->max_streams(); }
bool ClientConnection::is_usable() const { return session_->is_usable(); }
const std::string& ClientConnection::peer_address() const { return session_->connection().stream().peer_address(); }

}  // namespace oncegate::codec::http2
