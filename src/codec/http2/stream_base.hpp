#pragma once
// Body reading and writing, shared by the server side and the client side of HTTP/2.

#include "base/clock.hpp"
#include "base/result.hpp"
#include "codec/http2/session.hpp"
#include "codec/stream.hpp"

namespace oncegate::codec::http2 {

/// The number of body bytes that the peer may send ahead of the reader, once the stream is transferring a large body.
inline constexpr std::int32_t large_window_bytes = 256 << 10;

/// A list of fields to send. It references the names and values that are added to it.
class FieldList {
 public:
    explicit FieldList(const http::Fields& fields) { list_.reserve(fields.size() + 6); }

    void add(std::string_view name, std::string_view value);
    /// Adds `fields` without Host and connection-specific fields (RFC 9113, section 8.2.2). Content-Length keeps its
    /// position but has the value `length`. If it is missing, it is added only if `add_length` is true.
    void add_all(const http::Fields& fields, BodyLength length, bool add_length);

    const nghttp2_nv* data() const { return list_.data(); }
    std::size_t size() const { return list_.size(); }
    /// Returns the size that SETTINGS_MAX_HEADER_LIST_SIZE limits.
    std::size_t section_bytes() const;

 private:
    std::vector<nghttp2_nv> list_;
    std::string length_;
};

/// The state of one stream. The destructor resets the stream if it is still open.
class StreamBase : public StreamListener {
 public:
    StreamBase(const StreamBase&) = delete;
    StreamBase& operator=(const StreamBase&) = delete;

    bool is_closed() const { return is_closed_; }
    /// Sends RST_STREAM unless the stream is closed. Pending and later operations fail, apart from reads of a message
    /// that has arrived completely.
    void abort(std::uint32_t error_code);

 protected:
    using Clock = base::SteadyClock;

    /// `max_head_bytes` limits each incoming field section, as SETTINGS_MAX_HEADER_LIST_SIZE counts it.
    StreamBase(Session& session, std::int32_t id, std::size_t max_head_bytes);
    ~StreamBase();

    /// Called for each pseudo-header and header field that is within the size limit.
    virtual void on_field(std::string_view name, std::string_view value) = 0;
    /// Called at the end of a head. Returns true if it is the final head, which the body follows.
    virtual bool on_head(bool is_too_large) = 0;
    /// Queues the outgoing head with submit_head().
    virtual void send_head(bool ends_stream) = 0;
    /// Called after the last write, or after a write has failed.
    virtual void on_write_end() = 0;

    std::optional<ReadResult> try_read_body(std::size_t min_bytes);
    Task<ReadResult> read_body(Timeout idle, std::size_t min_bytes);
    Task<void> write_body(BodyPart part, Timeout idle);
    /// Waits until nghttp2 has taken the queued heads and data. The write fails after `idle` without progress.
    Task<void> wait_written(Timeout idle);
    /// Queues a HEADERS frame. It starts a request if the stream has no identifier yet.
    void submit_head(const FieldList& fields, bool is_final, bool ends_stream);
    void fail_read(StreamError error);
    bool waits_for_peer() const { return reader_ != nullptr || writer_ != nullptr; }
    /// Charges the stream's buffers, and `fixed_bytes_` for the stream itself, to its connection.
    void update_charge();

    /// Waits until wake() is called for `waiter`, or until `deadline`. Returns false after the deadline.
    Task<bool> wait(Timer*& waiter, Clock::time_point deadline);
    static void wake(Timer* waiter);
    /// Returns `start + timeout`, or the largest time if that would overflow.
    static Clock::time_point deadline_after(Clock::time_point start, Timeout timeout);

    Session& session_;
    BodyLength declared_length_;
    http::Fields trailers_;
    http::Fields outgoing_trailers_;
    std::optional<StreamError> read_error_;
    std::optional<std::uint32_t> close_code_;  ///< Set if the stream was closed other than by abort().
    MinimumRate min_rate_{0};
    std::uint64_t bytes_sent_ = 0;
    std::size_t fixed_bytes_ = 0;
    Timer* reader_ = nullptr;
    Timer* close_watcher_ = nullptr;
    bool has_head_ = false;
    bool has_received_end_ = false;
    bool has_submitted_head_ = false;
    bool has_started_head_ = false;  ///< The first byte of an outgoing head has left the queue of nghttp2.
    bool write_failed_ = false;

 private:
    static ssize_t provide_data(nghttp2_session* native, std::int32_t id, std::uint8_t* buffer, std::size_t size,
                                std::uint32_t* flags, nghttp2_data_source* source, void* self);
    bool on_field_received(std::string_view name, std::string_view value) final;
    void on_data_received(std::string_view bytes) final;
    void on_frame_received(bool is_headers, bool ends_stream) final;
    void on_head_started() final { has_started_head_ = true; }
    void on_frame_sent(bool is_headers, bool ends_stream, std::size_t bytes) final;
    void on_write_error() final;
    void on_closed(std::uint32_t error_code) final;

    bool is_written() const;
    void release_window();
    void mark_closed(StreamError error);

    std::size_t max_head_bytes_;
    std::size_t head_bytes_ = 0;  ///< The size of the field section that is being received.
    std::string incoming_;
    std::string returned_;  ///< The data of the last read.
    async::Charge memory_ = session_.memory_charge();
    std::uint64_t bytes_received_ = 0;
    std::size_t unreleased_bytes_ = 0;  ///< Received bytes for which the peer's window has not been reopened.
    BodyPart outgoing_;                 ///< The rest of the write in progress.
    Timer* writer_ = nullptr;
    unsigned queued_heads_ = 0;
    bool has_large_window_ = false;
    bool is_closed_ = false;
};

/// Implements the Stream part of `Interface` that is the same on both sides.
template <class Interface>
class MessageStream : public Interface, public StreamBase {
 public:
    BodyLength declared_length() const override { return declared_length_; }
    const http::Fields& trailers() const override { return trailers_; }
    void set_trailers(http::Fields trailers) override { outgoing_trailers_ = std::move(trailers); }
    bool write_failed() const override { return write_failed_; }
    /// HTTP/2 has no 101 response (RFC 9113, section 8.6), so no caller reaches this function.
    net::BufferedStream& upgraded() override { base::fatal_error("an HTTP/2 stream cannot be upgraded"); }

 protected:
    using StreamBase::StreamBase;
};

}  // namespace oncegate::codec::http2
