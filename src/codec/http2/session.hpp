#pragma once
// Connects an nghttp2 session to a byte stream. nghttp2 does the framing, HPACK, flow control and message validation of
// RFC 9113. This class adds I/O, connection timeouts and flood protection, for both the server and the client.

#include <nghttp2/nghttp2.h>

#include <memory>
#include <span>
#include <string>
#include <vector>

#include "async/task_set.hpp"
#include "codec/stream.hpp"

namespace oncegate::codec::http2 {

/// The size that each field adds to a field section, apart from its name and value (RFC 9113, section 6.5.2).
inline constexpr std::size_t field_overhead_bytes = 32;

/// The events that a session reports to a stream. The functions run inside nghttp2 callbacks.
class StreamListener {
 public:
    /// Returns the stream identifier, or 0 before a request is sent.
    std::int32_t id() const { return id_; }
    /// Returns true if the whole outgoing message has been sent.
    bool has_sent_end() const { return has_sent_end_; }

    /// Returns false if the stream was reset because the field section is much too large.
    virtual bool on_field_received(std::string_view name, std::string_view value) = 0;
    virtual void on_data_received(std::string_view bytes) = 0;
    /// Called at the end of a HEADERS or DATA frame.
    virtual void on_frame_received(bool is_headers, bool ends_stream) = 0;
    /// Called before the first byte of a HEADERS frame leaves the queue of nghttp2.
    virtual void on_head_started() = 0;
    virtual void on_frame_sent(bool is_headers, bool ends_stream, std::size_t bytes) = 0;
    virtual void on_write_error() = 0;
    virtual void on_closed(std::uint32_t error_code) = 0;
    /// Called on a client when the server has sent GOAWAY or the session has ended, even if the stream is closed.
    virtual void on_shutdown() {}
    /// Called before the stream is reset because of the field `name`. The name ends before its first invalid character.
    virtual void on_invalid_field(std::string_view /*name*/) {}

 protected:
    explicit StreamListener(std::int32_t id) : id_(id) {}
    ~StreamListener() = default;

    std::int32_t id_;
    bool has_sent_end_ = false;
};

/// One HTTP/2 connection. It must outlive its streams and run(). Use it only on its event loop.
class Session {
 public:
    enum class Role : std::uint8_t { server, client };
    struct Timeouts {
        Timeout head;   ///< For the peer's first SETTINGS frame, and for each request head.
        Timeout idle;   ///< While no stream is open.
        Timeout write;  ///< While the peer does not read from the connection.
    };

    virtual ~Session() = default;
    Session(const Session&) = delete;
    Session& operator=(const Session&) = delete;

    /// Processes frames until the session ends. The caller then closes connection().
    Task<void> run();
    /// Sends GOAWAY with `error_code` if that is possible without blocking, and closes all streams.
    void terminate(std::uint32_t error_code);

    /// Moves queued frames to the output buffer until it is full. Must not be called from an nghttp2 callback.
    void serialize();
    /// Writes queued frames until the socket would block. Must not be called from an nghttp2 callback.
    void flush();
    /// Calls flush() after the handlers that are ready to run, so that their frames share one system call.
    void flush_soon();

    void add_stream(StreamListener& stream);
    void remove_stream(StreamListener& stream);
    /// Returns the stream with the identifier `id`, or null.
    StreamListener* find_stream(std::int32_t id);

    nghttp2_session* native() const { return native_.get(); }
    net::BufferedStream& connection() { return connection_; }
    const Executor& executor() const { return executor_; }
    /// Returns an empty charge for a buffer of this connection.
    async::Charge memory_charge() const {
        return {consumer_ != nullptr ? &consumer_->account() : nullptr, async::Resource::memory};
    }
    /// Returns true if less than half of the memory limit is in use, or if the session has no budget.
    bool has_spare_memory() const {
        if (consumer_ == nullptr) return true;
        const auto& budget = consumer_->account().budget();
        return budget.total(async::Resource::memory) < budget.limit(async::Resource::memory) / 2;
    }
    bool has_ended() const { return has_ended_; }
    /// Returns true if terminate() was called with an error.
    bool has_failed() const { return has_failed_; }
    /// Returns true if new frames cannot be written immediately.
    bool is_blocked() const { return is_blocked_ || write_failed_; }

 protected:
    /// `connection` may already hold buffered input. `settings` are sent in the first SETTINGS frame. If `consumer` is
    /// set, it must outlive the session, which processes input in its turns and charges buffers to its account.
    Session(net::BufferedStream connection, Role role, Timeouts timeouts,
            std::span<const nghttp2_settings_entry> settings, async::Consumer* consumer = nullptr);

    /// Called before each frame from the peer is processed, even if its stream is closed.
    virtual void before_frame(const nghttp2_frame_hd& header) = 0;
    /// Called after each valid frame that has no stream, such as PING or GOAWAY.
    virtual void on_connection_frame(const nghttp2_frame& /*frame*/) {}
    /// Called after each sent frame other than HEADERS and DATA.
    virtual void on_control_frame_sent(const nghttp2_frame& /*frame*/) {}
    /// Called when the peer opens a stream.
    virtual void on_new_stream(std::int32_t /*id*/) {}
    /// Called after the frames of each read have been processed.
    virtual void on_input() = 0;
    virtual void on_stream_removed() {}
    virtual void on_end() {}
    virtual bool is_receiving_head() const { return false; }

    bool has_peer_settings() const { return has_peer_settings_; }
    const std::vector<StreamListener*>& streams() const { return streams_; }
    /// Closes all streams without sending anything, and makes run() return.
    void end();

 private:
    struct Callbacks;
    enum class Phase : std::uint8_t { unset, head, idle, active, blocked };
    struct Delete {
        void operator()(nghttp2_session* session) const { nghttp2_session_del(session); }
    };

    Task<void> read_frames();
    Task<void> stop_writing();
    Task<void> flush_when_writable();
    void receive();
    void update_deadline();
    void add_credit(int frames);
    bool spend_credit(int frames);

    net::BufferedStream connection_;
    Executor executor_;
    Timeouts timeouts_;
    async::Consumer* consumer_;
    std::unique_ptr<nghttp2_session, Delete> native_;
    async::TaskSet writer_;           ///< Holds a task while the socket is blocked.
    std::shared_ptr<Session*> self_;  ///< Lets a posted flush detect destruction.
    std::vector<StreamListener*> streams_;
    StreamListener* last_found_ = nullptr;
    std::string output_;
    async::Charge output_memory_ = memory_charge();
    std::size_t output_written_ = 0;
    std::size_t decoded_bytes_ = 0;   ///< The size of the fields that the current receive() has decoded.
    std::size_t expansion_left_ = 0;  ///< The bytes of names and values that the current field block may still yield.
    bool is_paused_ = false;          ///< receive() stopped early, and must continue even if no input is left.
    int credit_;  ///< The number of frames that the peer may still send without transferring a message.
    std::uint64_t free_window_updates_ = 0;  ///< The number of WINDOW_UPDATE frames that cost no credit.
    std::chrono::steady_clock::time_point credit_refilled_at_;
    Phase phase_ = Phase::unset;
    bool has_peer_settings_ = false;
    bool is_flush_scheduled_ = false;
    bool is_blocked_ = false;
    bool write_failed_ = false;
    bool has_ended_ = false;
    bool has_failed_ = false;
};

}  // namespace oncegate::codec::http2
