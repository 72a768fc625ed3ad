#include "codec/http2/session.hpp"

#include <algorithm>
#include <boost/asio/post.hpp>

#include "async/child_task.hpp"
#include "base/clock.hpp"
#include "base/text/ascii.hpp"

namespace oncegate::codec::http2 {

namespace {

constexpr std::size_t max_input_bytes = 64U << 10;
/// HPACK can expand a few bytes into a large head, so the size of the input does not limit the work of one turn.
constexpr std::size_t max_decoded_bytes = 8U << 10;
/// A client's field block may yield this many bytes in addition to twice its size. Huffman coding expands by at
/// most 1.6, and the dynamic table holds 4 KiB, so only repeated references to the same large field exceed the limit.
constexpr std::size_t max_referenced_bytes = 8U << 10;
constexpr std::size_t max_output_bytes = 64U << 10;
constexpr std::size_t max_idle_output_bytes = 16U << 10;
constexpr std::size_t max_sent_head_bytes = 1U << 20;
constexpr std::size_t frame_header_bytes = 9;
/// A peer that does not read could otherwise make the queue grow, for example with streams that must be reset.
constexpr std::size_t max_queued_frames = 2000;

// Each received frame costs one unit of credit, and each frame that transfers a message adds several. This one
// rule limits floods of PING, SETTINGS, PRIORITY, RST_STREAM and empty frames (RFC 9113, section 10.5).
constexpr int max_credit = 2000;
constexpr int credit_per_second = 50;
constexpr int credit_per_useful_frame = 4;
constexpr std::size_t min_useful_data_bytes = 1024;
constexpr int oversized_head_cost = 100;
/// A peer that reads a body in small parts sends many WINDOW_UPDATE frames, long after the data was sent.
constexpr std::size_t bytes_per_window_update = 256;

std::string_view as_text(const std::uint8_t* data, std::size_t size) {
    return {reinterpret_cast<const char*>(data), size};
}

/// Replaces two flood limits of nghttp2 with the credit. They would limit a head to 144 KiB, and a busy client to 33
/// cancellations per second. Versions that lack these options have no such limits.
void relax_flood_limits(auto* options) {
    if constexpr (requires { nghttp2_option_set_stream_reset_rate_limit(options, 0, 0); })
        nghttp2_option_set_stream_reset_rate_limit(options, UINT32_MAX, UINT32_MAX);
    if constexpr (requires { nghttp2_option_set_max_continuations(options, max_credit); })
        nghttp2_option_set_max_continuations(options, max_credit);
}

bool is_message_frame(const nghttp2_frame& frame) {
    return frame.hd.type == NGHTTP2_HEADERS || frame.hd.type == NGHTTP2_DATA;
}

}  // namespace

struct Session::Callbacks {
    /// Calls `function` with the session. An exception must not propagate through nghttp2, so it ends the session.
    template <auto function, class... Arguments>
    static int call(void* self, Arguments... arguments) noexcept {
        try {
            return function(*static_cast<Session*>(self), arguments...);
        } catch (const std::exception&) {
            return NGHTTP2_ERR_CALLBACK_FAILURE;
        }
    }

    static int begin_frame(nghttp2_session*, const nghttp2_frame_hd* header, void* user_data) {
        auto& self = *static_cast<Session*>(user_data);
        self.before_frame(*header);
        if (header->type != NGHTTP2_CONTINUATION) self.expansion_left_ = max_referenced_bytes;
        self.expansion_left_ += 2 * header->length;
        if (header->type != NGHTTP2_WINDOW_UPDATE || self.free_window_updates_ == 0)
            return self.spend_credit(1) ? 0 : NGHTTP2_ERR_CALLBACK_FAILURE;
        --self.free_window_updates_;
        return 0;
    }

    static int before_frame_sent(nghttp2_session*, const nghttp2_frame* frame, void* self) {
        if (frame->hd.type != NGHTTP2_HEADERS) return 0;
        if (auto* stream = static_cast<Session*>(self)->find_stream(frame->hd.stream_id)) stream->on_head_started();
        return 0;
    }

    static int begin_headers(Session& self, const nghttp2_frame* frame) {
        if (frame->headers.cat == NGHTTP2_HCAT_REQUEST) self.on_new_stream(frame->hd.stream_id);
        return 0;
    }

    static int header(Session& self, std::int32_t id, std::string_view name, std::string_view value) {
        if (nghttp2_session_check_server_session(self.native()) != 0) {
            // Only the stream fails, because a proxy in front may send the requests of many callers on this connection.
            if (name.size() + value.size() > self.expansion_left_) {
                nghttp2_submit_rst_stream(self.native(), NGHTTP2_FLAG_NONE, id, NGHTTP2_ENHANCE_YOUR_CALM);
                return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
            }
            self.expansion_left_ -= name.size() + value.size();
        }
        auto* stream = self.find_stream(id);
        if (stream != nullptr && stream->on_field_received(name, base::trim_ows(value))) {
            self.decoded_bytes_ += name.size() + value.size() + field_overhead_bytes;
            self.is_paused_ = self.consumer_ != nullptr && self.decoded_bytes_ > max_decoded_bytes;
            return self.is_paused_ ? NGHTTP2_ERR_PAUSE : 0;
        }
        if (stream != nullptr && !self.spend_credit(oversized_head_cost)) return NGHTTP2_ERR_CALLBACK_FAILURE;
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;  // nghttp2 skips the remaining fields.
    }

    /// Reads the message "... stream: 1, name: [NAME], value: [VALUE]". The callback for invalid fields cannot replace
    /// this, because nghttp2 does not call it for fields such as Connection and Content-Length.
    static int invalid_field(Session& self, std::string_view message) {
        constexpr std::size_t max_name_bytes = 64;
        constexpr std::string_view stream_label = "stream: ";
        const auto start = message.find(stream_label);
        if (start == std::string_view::npos) return 0;
        message.remove_prefix(start + stream_label.size());
        const auto id = base::parse_integer<std::int32_t>(base::take_while(message, base::is_digit));
        base::take_until(message, '[');
        std::size_t size = message.starts_with(':') ? 1 : 0;
        while (size < max_name_bytes && base::is_token(message.substr(size, 1))) ++size;
        if (auto* stream = id ? self.find_stream(*id) : nullptr) stream->on_invalid_field(message.substr(0, size));
        return 0;
    }

    static int data(Session& self, std::int32_t id, std::string_view bytes) {
        // Only the stream's window limits buffering, so that a stalled stream does not block the others.
        nghttp2_session_consume_connection(self.native(), bytes.size());
        if (auto* stream = self.find_stream(id)) stream->on_data_received(bytes);
        // A tiny frame adds only its own cost. A peer could otherwise use such frames to sustain a flood.
        self.add_credit(bytes.size() < min_useful_data_bytes ? 1 : credit_per_useful_frame);
        return 0;
    }

    static int frame_received(Session& self, const nghttp2_frame* frame) {
        if (frame->hd.stream_id == 0) {
            self.has_peer_settings_ = true;  // nghttp2 requires SETTINGS to be the first frame.
            self.on_connection_frame(*frame);
        } else if (auto* stream = self.find_stream(frame->hd.stream_id);
                   stream != nullptr && is_message_frame(*frame)) {
            stream->on_frame_received(frame->hd.type == NGHTTP2_HEADERS,
                                      (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0);
        }
        return 0;
    }

    static int frame_sent(Session& self, const nghttp2_frame* frame) {
        if (!is_message_frame(*frame)) self.on_control_frame_sent(*frame);
        auto* stream = is_message_frame(*frame) ? self.find_stream(frame->hd.stream_id) : nullptr;
        if (stream == nullptr) return 0;
        self.add_credit(credit_per_useful_frame);
        self.free_window_updates_ += 2 + frame->hd.length / bytes_per_window_update;
        stream->on_frame_sent(frame->hd.type == NGHTTP2_HEADERS, (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0,
                              frame_header_bytes + frame->hd.length);
        return 0;
    }

    static int frame_not_sent(Session& self, const nghttp2_frame* frame) {
        auto* stream = is_message_frame(*frame) ? self.find_stream(frame->hd.stream_id) : nullptr;
        // nghttp2 closes a request that it could not start. RST_STREAM would be a connection error in that state.
        const bool is_request = frame->hd.type == NGHTTP2_HEADERS && frame->headers.cat == NGHTTP2_HCAT_REQUEST;
        if (stream != nullptr && !is_request) stream->on_write_error();
        return 0;
    }

    static int stream_closed(Session& self, std::int32_t id, std::uint32_t error_code) {
        if (auto* stream = self.find_stream(id)) stream->on_closed(error_code);
        return 0;
    }

    static const nghttp2_session_callbacks* table();
};

const nghttp2_session_callbacks* Session::Callbacks::table() {
    using Bytes = const std::uint8_t*;
    using Frame = const nghttp2_frame*;
    static const auto* const callbacks = [] {
        nghttp2_session_callbacks* all = nullptr;
        if (nghttp2_session_callbacks_new(&all) != 0) throw std::bad_alloc();
        nghttp2_session_callbacks_set_on_begin_frame_callback(all, begin_frame);
        nghttp2_session_callbacks_set_before_frame_send_callback(all, before_frame_sent);
        nghttp2_session_callbacks_set_on_begin_headers_callback(
            all, [](nghttp2_session*, Frame frame, void* self) { return call<begin_headers>(self, frame); });
        nghttp2_session_callbacks_set_on_header_callback(
            all, [](nghttp2_session*, Frame frame, Bytes name, std::size_t name_size, Bytes value,
                    std::size_t value_size, std::uint8_t, void* self) {
                return call<header>(self, frame->hd.stream_id, as_text(name, name_size), as_text(value, value_size));
            });
        nghttp2_session_callbacks_set_error_callback2(
            all, [](nghttp2_session*, int code, const char* message, std::size_t size, void* self) {
                return code == NGHTTP2_ERR_HTTP_HEADER ? call<invalid_field>(self, std::string_view(message, size)) : 0;
            });
        nghttp2_session_callbacks_set_on_data_chunk_recv_callback(
            all, [](nghttp2_session*, std::uint8_t, std::int32_t id, Bytes bytes, std::size_t size, void* self) {
                return call<data>(self, id, as_text(bytes, size));
            });
        nghttp2_session_callbacks_set_on_frame_recv_callback(
            all, [](nghttp2_session*, Frame frame, void* self) { return call<frame_received>(self, frame); });
        nghttp2_session_callbacks_set_on_frame_send_callback(
            all, [](nghttp2_session*, Frame frame, void* self) { return call<frame_sent>(self, frame); });
        nghttp2_session_callbacks_set_on_frame_not_send_callback(
            all, [](nghttp2_session*, Frame frame, int, void* self) { return call<frame_not_sent>(self, frame); });
        nghttp2_session_callbacks_set_on_stream_close_callback(
            all, [](nghttp2_session*, std::int32_t id, std::uint32_t error_code, void* self) {
                return call<stream_closed>(self, id, error_code);
            });
        return all;
    }();
    return callbacks;
}

Session::Session(net::BufferedStream connection, Role role, Timeouts timeouts,
                 std::span<const nghttp2_settings_entry> settings, async::Consumer* consumer)
    : connection_(std::move(connection)),
      executor_(connection_.stream().executor()),
      timeouts_(timeouts),
      consumer_(consumer),
      writer_(executor_, std::rethrow_exception),
      self_(std::make_shared<Session*>(this)),
      credit_(max_credit),
      credit_refilled_at_(base::SteadyClock::coarse_now()) {
    const auto* callbacks = Callbacks::table();
    nghttp2_option* options = nullptr;
    if (nghttp2_option_new(&options) != 0) throw std::bad_alloc();
    nghttp2_option_set_no_auto_window_update(options, 1);
    nghttp2_option_set_max_send_header_block_length(options, max_sent_head_bytes);
    // RFC 9113, section 8.2.1, forbids whitespace around a value, but nginx sends it if its configuration contains it.
    // Rejecting such a response would block the key of a request that was executed.
    nghttp2_option_set_no_rfc9113_leading_and_trailing_ws_validation(options, role == Role::client ? 1 : 0);
    relax_flood_limits(options);
    nghttp2_session* created = nullptr;
    const auto create = role == Role::server ? nghttp2_session_server_new2 : nghttp2_session_client_new2;
    const int result = create(&created, callbacks, this, options);
    nghttp2_option_del(options);
    if (result != 0) throw std::bad_alloc();
    native_.reset(created);
    nghttp2_submit_settings(native(), NGHTTP2_FLAG_NONE, settings.data(), settings.size());
    nghttp2_session_set_local_window_size(native(), NGHTTP2_FLAG_NONE, 0, 1 << 30);
}

Task<void> Session::run() {
    return async::on_exception(read_frames(), [this] { return stop_writing(); });
}

Task<void> Session::stop_writing() {
    end();
    writer_.cancel_all();
    return writer_.wait_empty();
}

Task<void> Session::read_frames() {
    flush();
    while (!has_ended_) {
        if (is_paused_ || !connection_.buffered().empty()) {
            if (consumer_ != nullptr && !consumer_->has_turn()) co_await consumer_->wait_turn();
            if (!has_ended_) receive();
            continue;
        }
        error_code error;
        if (streams_.empty()) error = co_await connection_.idle();
        if (!error && !has_ended_) {
            const auto filled = co_await connection_.fill(max_input_bytes);
            error = filled.error;
        }
        if (error == asio::error::timed_out || (!error && connection_.stream().expired())) terminate(NGHTTP2_NO_ERROR);
        if (error) end();
    }
    // After a cancellation this throws, and run() waits for the writer instead.
    co_await stop_writing();
}

void Session::receive() {
    const auto input = connection_.buffered();
    decoded_bytes_ = 0;
    is_paused_ = false;
    const auto result =
        nghttp2_session_mem_recv(native(), reinterpret_cast<const std::uint8_t*>(input.data()), input.size());
    connection_.consume(is_paused_ && result >= 0 ? static_cast<std::size_t>(result) : input.size());
    if (result == NGHTTP2_ERR_BAD_CLIENT_MAGIC) return terminate(NGHTTP2_PROTOCOL_ERROR);
    if (result < 0 || nghttp2_session_get_outbound_queue_size(native()) > max_queued_frames)
        return terminate(NGHTTP2_ENHANCE_YOUR_CALM);
    serialize();  // This closes the streams that nghttp2 has rejected.
    on_input();
    flush_soon();
}

void Session::serialize() {
    // A blocked TLS write must be repeated with the same bytes.
    while (!has_ended_ && !is_blocked() && output_.size() < max_output_bytes) {
        const std::uint8_t* data = nullptr;
        const auto size = nghttp2_session_mem_send(native(), &data);
        if (size < 0) end();
        if (size <= 0) return;
        output_.append(as_text(data, static_cast<std::size_t>(size)));
        output_memory_.resize(output_.capacity());
    }
}

void Session::flush() {
    if (has_ended_) return;
    while (!is_blocked() && !has_ended_) {
        if (output_written_ == 0) serialize();
        if (output_.empty()) break;
        const auto written = connection_.stream().try_write(asio::buffer(output_) + output_written_);
        output_written_ += written.bytes;
        if (output_written_ == output_.size()) output_.resize(output_written_ = 0);
        if (net::would_block(written.error)) {
            is_blocked_ = true;
            writer_.spawn(flush_when_writable());
        } else if (written.error) {
            // Keep reading, because a GOAWAY that has already arrived can prove that requests were not processed.
            write_failed_ = true;
        }
    }
    const bool is_finished = nghttp2_session_want_read(native()) == 0 && nghttp2_session_want_write(native()) == 0;
    if (is_finished && !is_blocked()) end();
    update_deadline();
}

Task<void> Session::flush_when_writable() {
    const auto error = co_await connection_.stream().wait_writable();
    if (error) co_return end();
    is_blocked_ = false;
    flush();
}

void Session::flush_soon() {
    if (has_ended_ || std::exchange(is_flush_scheduled_, true)) return;
    asio::post(executor_, [this, alive = std::weak_ptr(self_)] {
        if (alive.expired()) return;
        is_flush_scheduled_ = false;
        flush();
    });
}

/// Sets the deadline only when the phase changes, so that the peer cannot extend it with PING frames.
void Session::update_deadline() {
    auto phase = streams_.empty() ? Phase::idle : Phase::active;
    if (!has_peer_settings_ || is_receiving_head()) phase = Phase::head;
    if (is_blocked()) phase = Phase::blocked;
    if (has_ended_ || std::exchange(phase_, phase) == phase) return;
    auto& stream = connection_.stream();
    if (phase == Phase::active) return stream.no_deadline();
    stream.deadline(phase == Phase::idle ? timeouts_.idle : phase == Phase::head ? timeouts_.head : timeouts_.write);
    if (phase == Phase::idle && output_.capacity() > max_idle_output_bytes) output_.shrink_to_fit();
    output_memory_.resize(output_.capacity());
}

void Session::terminate(std::uint32_t error_code) {
    if (has_ended_) return;
    has_failed_ = error_code != NGHTTP2_NO_ERROR;
    nghttp2_session_terminate_session(native(), error_code);
    flush();
    end();
}

void Session::end() {
    if (std::exchange(has_ended_, true)) return;
    for (auto* stream : streams_) stream->on_closed(NGHTTP2_CANCEL);
    on_end();
    connection_.stream().deadline(Timeout(0));  // Interrupts the read in run().
}

void Session::add_stream(StreamListener& stream) {
    streams_.push_back(&stream);
    // Cancel the idle timeout now, because it could expire before the next flush.
    if (phase_ == Phase::blocked || has_ended_) return;
    if (std::exchange(phase_, Phase::unset) != Phase::active) connection_.stream().no_deadline();
}

void Session::remove_stream(StreamListener& stream) {
    std::erase(streams_, &stream);
    if (last_found_ == &stream) last_found_ = nullptr;
    on_stream_removed();
    flush_soon();
}

StreamListener* Session::find_stream(std::int32_t id) {
    if (last_found_ != nullptr && last_found_->id() == id) return last_found_;
    const auto found = std::ranges::find(streams_, id, &StreamListener::id);
    return last_found_ = found == streams_.end() ? nullptr : *found;
}

void Session::add_credit(int frames) { credit_ = std::min(credit_ + frames, max_credit); }

/// Returns false if the peer has no credit left.
bool Session::spend_credit(int frames) {
    credit_ -= frames;
    if (credit_ >= 0) return true;
    const auto now = base::SteadyClock::coarse_now();
    const auto elapsed = std::chrono::floor<std::chrono::seconds>(now - std::exchange(credit_refilled_at_, now));
    add_credit(static_cast<int>(std::min<std::int64_t>(elapsed.count() * credit_per_second, max_credit)));
    return credit_ >= 0;
}

}  // namespace oncegate::codec::http2
