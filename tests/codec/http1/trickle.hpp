#pragma once
// A slow sender for tests of timeouts and of fragmented input.

#include <string>

#include "async/task.hpp"
#include "support/net/raw_socket.hpp"

namespace oncegate::test {

/// Sends one byte of `text` per `interval` while `io` runs. The event loop must not run after the object is destroyed.
class Trickle {
 public:
    Trickle(asio::io_context& io, RawSocket& socket, std::string text, std::chrono::milliseconds interval)
        : timer_(io), socket_(socket), text_(std::move(text)), interval_(interval) {
        send_next();
    }

    bool finished() const { return sent_ == text_.size(); }

 private:
    void send_next() {
        socket_.send(text_.substr(sent_++, 1));
        if (finished()) return;
        timer_.expires_after(interval_);
        timer_.async_wait([this](error_code error) {
            if (!error) send_next();
        });
    }

    Timer timer_;
    RawSocket& socket_;
    std::string text_;
    std::chrono::milliseconds interval_;
    std::size_t sent_ = 0;
};

}  // namespace oncegate::test
