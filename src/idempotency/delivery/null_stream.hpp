#pragma once
// A placeholder client stream for background deliveries, which use the normal forwarding code but have no client.

#include <cstdlib>

#include "codec/stream.hpp"

namespace oncegate::idempotency {

/// Behaves like the stream of a client that has disconnected.
class NullServerStream final : public codec::ServerStream {
 public:
    explicit NullServerStream(http::RequestHead head) : head_(std::move(head)) {}

    const http::RequestHead& request() const override { return head_; }
    codec::PeerInfo peer() const override { return {}; }
    codec::BodyLength declared_length() const override { return 0; }
    Task<codec::ReadResult> read(codec::Timeout, std::size_t) override { co_return codec::StreamError(); }
    std::optional<codec::ReadResult> try_read(std::size_t) override { return codec::StreamError(); }
    const http::Fields& trailers() const override { return trailers_; }
    Task<void> send_informational(http::ResponseHead, codec::Timeout) override { co_return; }
    void start_response(http::ResponseHead, codec::BodyLength) override {}
    Task<void> write(codec::BodyPart, codec::Timeout) override { co_return; }
    bool write_failed() const override { return true; }
    void set_trailers(http::Fields) override {}
    std::uint64_t bytes_sent() const override { return 0; }
    void cancel() override {}
    void reset() override {}
    void close_after_response() override {}
    Task<void> wait_disconnect() override { co_return; }
    /// Never called, because keyed requests cannot upgrade the connection.
    net::BufferedStream& upgraded() override { std::abort(); }

 private:
    http::RequestHead head_;
    http::Fields trailers_;
};

}  // namespace oncegate::idempotency
