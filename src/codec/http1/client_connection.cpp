#include "codec/http1/client_connection.hpp"

#include <boost/asio/post.hpp>
#include <charconv>

#include "base/clock.hpp"
#include "codec/http1/message_stream.hpp"
#include "codec/http1/parser.hpp"
#include "http/field_values.hpp"
#include "http/handoff.hpp"

namespace oncegate::codec::http1 {

namespace {

constexpr std::size_t max_response_head_bytes = 256U << 10;

std::optional<std::chrono::seconds> announced_idle_timeout(const http::Fields& fields) {
    std::optional<std::chrono::seconds> timeout;
    http::for_each_element(fields.find("Keep-Alive").value_or(""), [&](std::string_view element) {
        constexpr std::string_view name = "timeout=";
        if (!base::iequals(element.substr(0, name.size()), name)) return;
        std::uint32_t seconds = 0;
        const auto [end, error] = std::from_chars(element.begin() + name.size(), element.end(), seconds);
        if (error == std::errc() && end == element.end()) timeout = std::chrono::seconds(seconds);
    });
    return timeout;
}

class OutgoingRequest final : public MessageStream<ClientRequest, false> {
 public:
    using MessageStream::MessageStream;

    void start_request(const http::RequestHead& head, BodyLength length) override {
        first_byte_ = head.method.front();
        is_head_ = head.method == "HEAD";
        const bool no_body = length == 0U && !head.fields.contains("Content-Length");
        serializer_.emplace(head, no_body ? Framing{} : Framing{length, !length});
        parser_.emplace(max_response_head_bytes, is_head_);
    }

    Task<void> write_first_byte(Timeout timeout) override {
        const std::array<asio::const_buffer, 1> buffers{asio::buffer(&first_byte_, 1)};
        connection_.stream().deadline(timeout);
        const auto written = co_await connection_.stream().write(buffers);
        connection_.stream().no_deadline();
        skip_first_byte_ = true;
        if (written.error) cancel();
    }

    bool was_dropped() override {
        return send_state() == http::SendState::not_sent && (write_failed_ || !connection_.stream().is_idle());
    }

    Task<HeadResult> read_head(Timeout timeout) override {
        const bool follows_informational = parser_->is_done();
        if (follows_informational) {
            parser_.emplace(max_response_head_bytes, is_head_);
            // Yield to the event loop, so that a flood of 1xx responses cannot starve other connections.
            co_await asio::post(connection_.stream().executor(), use_task);
        }
        head_timeout_ = timeout;
        update_head_deadline();
        if (follows_informational && connection_.stream().expired()) co_return head_error(asio::error::timed_out);
        while (!read_error_) {
            if (!connection_.buffered().empty()) {
                const auto size = parser_->parse_head(connection_.buffered());
                if (!size) co_return size.error();
                connection_.consume(*size);
                if (*size > 0) co_return take_head();
            }
            const auto filled = co_await connection_.fill(max_response_head_bytes);
            if (filled.error && !read_error_) co_return head_error(filled.error);
        }
        co_return *read_error_;
    }

    void cancel() override {
        write_failed_ = true;
        if (!read_error_) read_error_ = StreamError{StreamError::Kind::closed};
        MessageStream::cancel();
    }

    http::SendState send_state() const override {
        // In TLS 1.3, the client can send before the server has verified its certificate (RFC 8446, section 4.4.2.4).
        return http::send_state_after(connection_.stream().was_certificate_refused() ? 0 : bytes_written());
    }

    bool is_http_server() const override { return has_head_ || (parser_ && parser_->has_start_line()); }
    bool is_reusable() const override { return keep_alive_ && sent_at_ && !write_failed_ && parser_->is_done(); }
    std::optional<std::chrono::seconds> keep_alive_timeout() const override { return idle_timeout_; }

 private:
    void on_written(bool last) override {
        // If no part of the request was sent, data from the server cannot be its response.
        if (write_failed_ && send_state() == http::SendState::not_sent) cancel();
        if (last || write_failed_) sent_at_ = base::SteadyClock::coarse_now();
        update_head_deadline();
    }

    void update_head_deadline() {
        if (!head_timeout_ || write_timeout_ || read_error_) return;
        if (!sent_at_) return connection_.stream().no_deadline();
        connection_.stream().deadline(*head_timeout_ -
                                      std::chrono::floor<Timeout>(base::SteadyClock::coarse_now() - *sent_at_));
    }

    StreamError head_error(const error_code& error) const {
        if (error == asio::error::timed_out) return {StreamError::Kind::timeout};
        return {connection_.buffered().empty() ? StreamError::Kind::closed : StreamError::Kind::truncated};
    }

    http::ResponseHead take_head() {
        auto& head = parser_->head();
        has_head_ = true;
        head_timeout_.reset();
        // A 204 response must not have a body. If its headers declare one anyway, do not reuse the connection, because
        // any body bytes would be read as the next response.
        const bool stray_body = head.status == 204 && parser_->length() != 0U &&
                                (head.fields.contains("Content-Length") || head.fields.contains("Transfer-Encoding"));
        // A server that repeats its framing may also disagree about the end of the body.
        keep_alive_ = head.status >= 200 && !stray_body && !parser_->has_repeated_framing() &&
                      keeps_alive(head.version, head.fields);
        idle_timeout_ = announced_idle_timeout(head.fields);
        if (parser_->need_eof()) unframed_body_ = std::make_unique<base::JsonTruncationDetector>();
        return std::move(head);
    }

    std::optional<std::chrono::steady_clock::time_point> sent_at_;
    std::optional<Timeout> head_timeout_;
    std::optional<std::chrono::seconds> idle_timeout_;
    char first_byte_ = 0;
    bool is_head_ = false;
    bool has_head_ = false;  ///< An informational or final response head has arrived.
    bool keep_alive_ = false;
};

}  // namespace

std::unique_ptr<ClientRequest> open_request(net::BufferedStream& connection) {
    return std::make_unique<OutgoingRequest>(connection);
}

}  // namespace oncegate::codec::http1
