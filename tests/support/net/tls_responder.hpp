#pragma once
// A TLS server that runs on the test's event loop and sends `response` whenever a connection receives `request`.

#include <array>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/detached.hpp>
#include <boost/asio/io_context.hpp>
#include <memory>
#include <string>
#include <utility>

#include "async/task.hpp"
#include "net/buffered_stream.hpp"
#include "net/listener.hpp"
#include "net/tls/server_context.hpp"
#include "support/net/raw_socket.hpp"

namespace oncegate::test {

class TlsResponder {
 public:
    /// `files` holds the paths of the PEM certificate and private key.
    template <class Files>
    TlsResponder(boost::asio::io_context& io, const Files& files, std::string request, std::string response)
        : io_(io),
          request_(std::move(request)),
          response_(std::move(response)),
          listener_(io.get_executor(), {"127.0.0.1", 0}) {
        net::TlsServerOptions options;
        options.certificates.push_back({files.certificate, files.private_key});
        const auto loaded = net::TlsServer::load(options);
        if (loaded.has_error()) throw PeerFailure(loaded.error().message);
        tls_ = *loaded;
        auto on_accept = [this](std::unique_ptr<net::Stream> stream) {
            boost::asio::co_spawn(io_, serve(std::move(stream)), boost::asio::detached);
        };
        boost::asio::co_spawn(io_, listener_.run(on_accept), boost::asio::detached);
    }
    TlsResponder(const TlsResponder&) = delete;
    TlsResponder& operator=(const TlsResponder&) = delete;

    std::uint16_t port() const { return listener_.port(); }
    /// Returns the number of successful handshakes.
    int handshakes() const { return handshakes_; }

 private:
    Task<void> serve(std::unique_ptr<net::Stream> transport) {
        auto stream = co_await tls_->accept(std::move(transport), std::chrono::seconds(10));
        if (!stream) co_return;
        ++handshakes_;
        net::BufferedStream client(std::move(*stream));
        for (;;) {
            while (client.buffered().find(request_) == std::string_view::npos) {
                const auto read = co_await client.fill(1U << 16);
                if (read.error) co_return;
            }
            client.consume(client.buffered().find(request_) + request_.size());
            const std::array<boost::asio::const_buffer, 1> buffers{boost::asio::buffer(response_)};
            co_await client.stream().write(buffers);
        }
    }

    boost::asio::io_context& io_;
    std::string request_;
    std::string response_;
    std::shared_ptr<const net::TlsServer> tls_;
    net::Listener listener_;
    int handshakes_ = 0;
};

}  // namespace oncegate::test
