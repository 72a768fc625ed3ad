#pragma once
// Simulates a full socket send buffer.

#include <chrono>
#include <memory>
#include <string>

#include "async/task.hpp"
#include "net/stream.hpp"

namespace oncegate::test {

/// Wraps a stream. While `full` is true, try_write() returns would_block and wait_writable() does not complete.
class FullStream : public net::Stream {
 public:
    FullStream(std::unique_ptr<net::Stream> inner, const bool& full)
        : inner_(std::move(inner)), full_(full), poll_timer_(inner_->executor()) {}

    net::IoResult try_write(boost::asio::const_buffer buffer) override {
        if (!full_) return inner_->try_write(buffer);
        net::IoResult result;
        result.error = boost::asio::error::would_block;
        return result;
    }
    Task<error_code> wait_writable() override {
        while (full_) {
            poll_timer_.expires_after(std::chrono::milliseconds(1));
            co_await poll_timer_.async_wait(use_task);
        }
        co_return error_code();
    }
    net::IoResult try_read(boost::asio::mutable_buffer buffer) override { return inner_->try_read(buffer); }
    Task<error_code> wait_readable() override { return inner_->wait_readable(); }
    Task<net::IoResult> read_some(boost::asio::mutable_buffer buffer) override { return inner_->read_some(buffer); }
    Task<net::IoResult> write(std::span<const boost::asio::const_buffer> buffers) override {
        return inner_->write(buffers);
    }
    void deadline(net::milliseconds timeout) override { inner_->deadline(timeout); }
    void no_deadline() override { inner_->no_deadline(); }
    void cancel() override { inner_->cancel(); }
    void shutdown_send() override { inner_->shutdown_send(); }
    void close() override { inner_->close(); }
    void reset() override { inner_->reset(); }
    bool is_idle() override { return inner_->is_idle(); }
    std::uint64_t bytes_written() const override { return inner_->bytes_written(); }
    const std::string& peer_address() const override { return inner_->peer_address(); }
    void set_peer_address(std::string address) override { inner_->set_peer_address(std::move(address)); }
    Executor executor() override { return inner_->executor(); }

 private:
    std::unique_ptr<net::Stream> inner_;
    const bool& full_;
    Timer poll_timer_;
};

}  // namespace oncegate::test
