#include "server/connection.hpp"

#include <fmt/format.h>

#include "async/counters.hpp"
#include "net/proxy_protocol.hpp"
#include "net/tls/openssl.hpp"

namespace oncegate::server {

using HandshakeStage = telemetry::Metrics::HandshakeStage;

/// How long a connection beyond the limit may take to show its protocol.
constexpr codec::Timeout excess_preface_timeout{100};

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

    net::BufferedStream connection(std::move(stream));
    const auto accepted = protocols();
    bool is_http2 = connection.stream().negotiated_http2();
    if (accepted.http2 && !connection.stream().encrypted()) {
        const auto timeout = admitted ? handshake_timeout() : excess_preface_timeout;
        is_http2 = co_await has_http2_preface(connection, timeout);
        if (admitted && connection.buffered().empty()) co_return connection.stream().close();
        // Without HTTP/1, other input is an invalid preface. A recognizable HTTP/1 request still gets an explanation.
        if (!accepted.http1 && connection.buffered().find(" HTTP/1.") == std::string_view::npos) is_http2 = true;
    }
    if (is_http2) {
        http2_.emplace(std::move(connection), dispatcher_);
        if (!admitted) http2_->refuse();
        if (worker_.draining.is_set()) http2_->drain();
        co_return co_await http2_->serve();
    }

    http1_.emplace(std::move(connection), dispatcher_);
    if (worker_.draining.is_set()) http1_->drain();
    if (admitted && accepted.http1) {
        co_await http1_->serve();
        connection_count = {};
    } else {
        codec::StreamError error{.status = 503};
        if (admitted) error = codec::malformed("This listener accepts only HTTP/2.", 505);
        co_await http1_->reject(error);
    }
    co_await http1_->close();
}

void Connection::drain() {
    if (handshaking_ != nullptr) handshaking_->deadline(codec::http1::ServerConnection::drain_grace);
    if (http1_) http1_->drain();
    if (http2_) http2_->drain();
}

base::Protocols Connection::protocols() const { return worker_.config->config().server.listeners[listener_].protocols; }

codec::Timeout Connection::handshake_timeout() const {
    return worker_.draining.is_set() ? codec::http1::ServerConnection::drain_grace : dispatcher_.limits().head;
}

/// Reads until the buffered input shows whether the client uses HTTP/2 with prior knowledge (RFC 9113, section 3.3).
/// Returns false after an error or a timeout.
Task<bool> Connection::has_http2_preface(net::BufferedStream& connection, codec::Timeout timeout) {
    constexpr auto preface = codec::http2::preface_start;
    handshaking_ = &connection.stream();
    connection.stream().deadline(timeout);
    auto error = co_await connection.idle();
    while (!error && connection.buffered().size() < preface.size() && preface.starts_with(connection.buffered())) {
        const auto filled = co_await connection.fill(dispatcher_.limits().head_bytes);
        error = filled.error;
    }
    handshaking_ = nullptr;
    co_return connection.buffered().starts_with(preface);
}

/// Reads the PROXY header and performs the TLS handshake, if configured. Returns the stream for HTTP, or null on error.
Task<std::unique_ptr<net::Stream>> Connection::handshake(std::unique_ptr<net::Stream> stream) {
    if (worker_.config->config().server.listeners[listener_].proxy_protocol) {
        stream->deadline(handshake_timeout());
        const auto error = co_await net::read_proxy_header(*stream);
        if (error) {
            log_handshake_error(HandshakeStage::proxy_header, error);
            stream->close();
            co_return nullptr;
        }
    }
    const auto tls = worker_.config->snapshot().listener_tls(listener_);
    if (!tls) co_return std::move(stream);
    auto encrypted = co_await tls->accept(std::move(stream), handshake_timeout(), protocols());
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
