#pragma once
// A stream whose socket is full when the test says so.

#include <chrono>
#include <memory>
#include <string>

#include "async/task.hpp"
#include "net/stream.hpp"

namespace oncegate::test {

/// A stream that has no room for writes while the test says so.
class FullStream : public net::Stream {
 public:
    FullStream(std::unique_ptr<net::Stream> below, const bool& full)
        : below_(std::move(below)), full_(full), pause_(below_->executor()) {}

    net::IoResult try_write(boost::asio::const_buffer from) override {
        if (!full_) return below_->try_write(from);
        net::IoResult nothing;
        nothing.error = boost::asio::error::would_block;
        return nothing;
    }
    Task<error_code> wait_writable() override {
        while (full_) {
            pause_.expires_after(std::chrono::milliseconds(1));
            co_await pause_.async_wait(use_task);
        }
        co_return error_code();
    }
    net::IoResult try_read(boost::asio::mutable_buffer into) override { return below_->try_read(into); }
    Task<error_code> wait_readable() override { return below_->wait_readable(); }
    Task<net::IoResult> read_some(boost::asio::mutable_buffer into) override { return below_->read_some(into); }
    Task<net::IoResult> write(std::span<const boost::asio::const_buffer> pieces) override {
        return below_->write(pieces);
    }
    void deadline(net::milliseconds limit) override { below_->deadline(limit); }
    void no_deadline() override { below_->no_deadline(); }
    void cancel() override { below_->cancel(); }
    void shutdown_send() override { below_->shutdown_send(); }
    void close() override { below_->close(); }
    void reset() override { below_->reset(); }
    bool is_idle() override { return below_->is_idle(); }
    std::uint64_t bytes_written() const override { return below_->bytes_written(); }
    const std::string& peer_address() const override { return below_->peer_address(); }
    void set_peer_address(std::string address) override { below_->set_peer_address(std::move(address)); }
    Executor executor() override { return below_->executor(); }

 private:
    std::unique_ptr<net::Stream> below_;
    const bool& full_;
    Timer pause_;
};

}  // namespace oncegate::test
