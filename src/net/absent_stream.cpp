#include "net/absent_stream.hpp"

namespace oncegate::net {

namespace {

class AbsentStream final : public Stream {
 public:
    explicit AbsentStream(Executor executor) : executor_(std::move(executor)) {}

    Task<IoResult> read_some(asio::mutable_buffer) override { co_return ended(); }
    Task<IoResult> write(std::span<const asio::const_buffer>) override { co_return broken(); }
    IoResult try_read(asio::mutable_buffer) override { return ended(); }
    IoResult try_write(asio::const_buffer) override { return broken(); }
    Task<error_code> wait_readable() override { co_return error_code(); }
    Task<error_code> wait_writable() override { co_return error_code(); }

    void deadline(milliseconds) override {}
    void no_deadline() override {}
    void cancel() override {}
    void close_sending() override {}
    void close() override {}
    void reset() override {}
    bool is_quiet() override { return false; }
    std::uint64_t bytes_written() const override { return 0; }
    const std::string& peer_address() const override { return nobody_; }
    void announce_peer(std::string) override {}
    Executor executor() override { return executor_; }

 private:
    static IoResult ended() { return {asio::error::eof, 0}; }
    static IoResult broken() { return {asio::error::broken_pipe, 0}; }

    Executor executor_;
    std::string nobody_;
};

}  // namespace

std::unique_ptr<Stream> make_absent_stream(Executor executor) {
    return std::make_unique<AbsentStream>(std::move(executor));
}

}  // namespace oncegate::net
