#pragma once
// A blocking TCP socket for byte-level tests. Calls throw PeerFailure after a timeout. It does not use Asio, so it is
// independent of the code under test.

#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <mutex>
#include <stdexcept>
#include <string>
#include <string_view>

namespace oncegate::test {

/// Thrown when a test peer gets an I/O error, a timeout or unexpected data.
struct PeerFailure : std::runtime_error {
    explicit PeerFailure(const std::string& message, int code = 0) : std::runtime_error(message), error(code) {}
    int error;  ///< The errno value if a system call failed, otherwise 0.
};

/// A latch that blocks one thread until another thread opens it.
class Gate {
 public:
    void open();
    /// Waits until the gate is open. Throws PeerFailure on timeout.
    void wait();
    void wait_for(std::chrono::milliseconds timeout);

 private:
    std::mutex mutex_;
    std::condition_variable changed_;
    bool open_ = false;
};

class RawSocket {
 public:
    /// How the peer closed the connection.
    enum class End { closed, reset };

    /// Takes ownership of `descriptor`.
    explicit RawSocket(int descriptor);
    ~RawSocket();
    RawSocket(RawSocket&& other) noexcept;
    RawSocket& operator=(RawSocket&& other) noexcept;

    /// Connects to 127.0.0.1:`port`.
    static RawSocket connect(std::uint16_t port);

    void send(std::string_view bytes);
    /// Sends one byte per packet.
    void send_slowly(std::string_view bytes);

    /// Reads exactly `bytes` bytes.
    std::string read(std::size_t bytes);
    /// Reads up to and including `delimiter`.
    std::string read_until(std::string_view delimiter);
    /// Reads an HTTP message head, including the final empty line.
    std::string read_head() { return read_until("\r\n\r\n"); }
    /// Reads `bytes.size()` bytes and throws PeerFailure if they differ from `bytes`.
    void expect(std::string_view bytes);
    /// Reads until the peer closes the connection. Throws PeerFailure on a reset.
    std::string read_all();
    /// Discards input until the connection ends, and returns whether it was closed or reset.
    End wait_end();
    /// An HTTP message as it was received. A chunked body still contains its framing.
    struct Message {
        std::string head;
        std::string body;
    };
    Message read_message();

    /// Shuts down the sending direction. Reads still work.
    void half_close();
    void close();
    /// Closes the connection with a TCP reset.
    void reset();
    /// Minimizes the receive buffer, so that the peer's writes block sooner.
    void shrink_receive_buffer();

    std::uint16_t local_port() const;

 private:
    bool fill();

    int descriptor_ = -1;
    std::string buffer_;  ///< Received bytes that the test has not read yet.
};

}  // namespace oncegate::test
