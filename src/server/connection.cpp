#include "server/connection.hpp"

#include <fmt/format.h>

#include "async/reservation.hpp"
#include "net/proxy_protocol.hpp"
#include "net/tls/error.hpp"

namespace oncegate::server {

using HandshakeStage = telemetry::Metrics::HandshakeStage;

Task<void> Connection::run(std::unique_ptr<net::Stream> stream) {
    auto& process = worker_.process;
    async::Reservation admission(process.connections);
    const bool admitted = admission.grow_to(1, worker_.config->config().server.limits.connections);
    async::CounterGuard connection_count(admitted ? &process.metrics.client_connections()
                                                  : &process.excess_connections);

    handshaking_ = stream.get();
    stream = co_await handshake(std::move(stream));
    handshaking_ = nullptr;
    if (!stream) co_return;

    http_.emplace(std::move(stream), dispatcher_);
    if (worker_.draining.is_set()) http_->drain();
    if (admitted) {
        co_await http_->serve();
        connection_count = {};
    } else {
        const codec::StreamError overloaded{.status = 503};
        co_await http_->reject(overloaded);
    }
    co_await http_->close();
}

void Connection::drain() {
    if (handshaking_ != nullptr) handshaking_->deadline(codec::http1::ServerConnection::drain_grace);
    if (http_) http_->drain();
}

/// Reads the PROXY header and performs the TLS handshake, if configured. Returns the stream for HTTP, or null on error.
Task<std::unique_ptr<net::Stream>> Connection::handshake(std::unique_ptr<net::Stream> stream) {
    const auto timeout = [this] {
        return worker_.draining.is_set() ? codec::http1::ServerConnection::drain_grace : dispatcher_.limits().head;
    };
    if (worker_.config->config().server.listeners[listener_].proxy_protocol) {
        stream->deadline(timeout());
        const auto error = co_await net::read_proxy_header(*stream);
        if (error) {
            log_handshake_error(HandshakeStage::proxy_header, error);
            stream->close();
            co_return nullptr;
        }
    }
    const auto tls = worker_.config->snapshot().listener_tls(listener_);
    if (!tls) co_return std::move(stream);
    auto encrypted = co_await tls->accept(std::move(stream), timeout());
    if (encrypted) co_return std::move(*encrypted);
    log_handshake_error(HandshakeStage::tls, encrypted.error());
    co_return nullptr;
}

void Connection::log_handshake_error(HandshakeStage stage, const error_code& error) const {
    ++worker_.process.metrics.handshake_errors[stage];
    // Do not log disconnects, because load balancers check the port by connecting and closing.
    if (error == asio::error::eof || error == asio::error::connection_reset || error == net::tls_truncated()) return;
    worker_.process.log.warn_throttled(
        "listener " + worker_.config->config().server.listeners[listener_].bind,
        fmt::format("{}: {}", stage == HandshakeStage::tls ? "TLS handshake failed" : "cannot read PROXY header",
                    error.message()));
}

}  // namespace oncegate::server
