#include "proxy/downstream.hpp"

#include <algorithm>
#include <array>
#include <charconv>

#include "base/text/ascii.hpp"
#include "net/tls/error.hpp"
#include "proxy/date.hpp"

namespace oncegate::proxy {

namespace {

/// A body that nobody wanted is read off up to here before the connection is given up instead.
constexpr std::uint64_t drain_bytes_max = 256U << 10;

codec::Persistence persistence_of(const http::RequestHead& request) {
    return http::keeps_alive(request.version, request.fields) ? codec::Persistence::keep_alive
                                                              : codec::Persistence::close;
}

bool expects_continue(const http::RequestHead& request, http::Framing framing) {
    if (request.version != http::HttpVersion::http11 || framing.kind == http::Framing::Kind::none) return false;
    const auto expect = request.fields.find("Expect");
    return expect && base::iequals(*expect, "100-continue");
}

http::Peer peer_of(net::Stream& stream, const std::vector<base::Cidr>& trusted) {
    http::Peer peer;
    peer.address = stream.peer_address();
    peer.scheme = stream.encrypted() ? "https" : "http";
    peer.trust = base::contains_address(peer.address, trusted) ? http::Peer::Trust::trusted : http::Peer::Trust::none;
    return peer;
}

bool response_has_body(std::string_view method, int status) {
    return method != "HEAD" && status != 204 && status != 304 && status >= 200;
}

}  // namespace

http::Framing framing_for(http::HttpVersion client, http::Framing upstream) {
    switch (upstream.kind) {
        case http::Framing::Kind::none:
        case http::Framing::Kind::length: return upstream;
        case http::Framing::Kind::chunked:
        case http::Framing::Kind::until_close: break;
    }
    const bool chunks = client == http::HttpVersion::http11;
    return {chunks ? http::Framing::Kind::chunked : http::Framing::Kind::until_close, 0};
}

http::Framing declared_framing(const http::Fields& fields) {
    if (const auto length = fields.find("Content-Length")) {
        std::uint64_t bytes = 0;
        const auto [end, error] = std::from_chars(length->data(), length->data() + length->size(), bytes);
        if (error == std::errc() && end == length->data() + length->size()) {
            return {http::Framing::Kind::length, bytes};
        }
    }
    if (fields.contains("Transfer-Encoding")) return {http::Framing::Kind::chunked, 0};
    return {};
}

Downstream::Downstream(net::BufferedStream& connection, const http::RequestHead& request, http::Framing framing,
                       const config::Server& server, const std::atomic<bool>& draining)
    : connection_(connection),
      request_(request),
      framing_(framing),
      server_(server),
      draining_(draining),
      peer_(peer_of(connection.stream(), server.trusted_proxies)),
      body_(connection, framing, server.timeouts.body_idle),
      persistence_(persistence_of(request)),
      written_before_(connection.stream().bytes_written()),
      awaits_continue_(expects_continue(request, framing)) {}

std::uint64_t Downstream::bytes_out() const { return connection_.stream().bytes_written() - written_before_; }

/// With the socket goes what the system still holds for a client that does not read; and where the end of the
/// connection is the end of the body, an orderly one would make a whole answer of what is not.
/// While the request's body is still being read, the one deadline of the stream must leave that its time too.
std::chrono::milliseconds Downstream::write_limit() const {
    const auto& timeouts = server_.timeouts;
    return body_.finished() ? timeouts.write_idle : std::max(timeouts.write_idle, timeouts.body_idle);
}

void Downstream::note(const net::IoResult& written) {
    if (!written.error || gone_) return;
    gone_ = true;
    connection_.stream().reset();
}

Task<void> Downstream::write_now(std::string_view bytes) {
    const std::array<asio::const_buffer, 1> pieces{asio::buffer(bytes)};
    connection_.stream().deadline(write_limit());
    note(co_await connection_.stream().write(pieces));
}

Task<void> Downstream::invite_body() {
    if (!awaits_continue_) co_return;
    awaits_continue_ = false;
    invited_ = true;
    co_await write_now("HTTP/1.1 100 Continue\r\n\r\n");
}

Task<void> Downstream::interim(const http::ResponseHead& head) {
    if (request_.version == http::HttpVersion::http10 || gone_ || (head.status == 100 && invited_)) co_return;
    interim_sent_ = true;
    const auto text = codec::response_head_bytes(head, {}, request_.version, codec::Persistence::keep_alive);
    co_await write_now(text);
}

Task<void> Downstream::switch_protocols(const http::ResponseHead& head) {
    status_ = head.status;
    persistence_ = codec::Persistence::close;
    const auto text = codec::response_head_bytes(head, {}, request_.version, codec::Persistence::keep_alive);
    co_await write_now(text);
}

std::string Downstream::head_bytes(http::ResponseHead& head, http::Framing framing) {
    status_ = head.status;
    if (cors_) cors_->apply(head.fields);
    // A client that still waits for 100 may or may not send its body after this answer: nothing that follows can be
    // read safely. And what is too much to be read off ends the connection.
    const bool much_unread =
        framing_.kind == http::Framing::Kind::length && framing_.bytes > drain_bytes_max && !body_.finished();
    if (awaits_continue_ || draining_ || much_unread || framing.kind == http::Framing::Kind::until_close) {
        persistence_ = codec::Persistence::close;
    }
    return codec::response_head_bytes(head, framing, request_.version, persistence_);
}

Task<void> Downstream::send(http::ResponseHead head, std::string_view body) {
    const bool content = response_has_body(request_.method, head.status);
    http::Framing framing{http::Framing::Kind::length, body.size()};
    if (head.status == 204 || head.status == 304) framing = http::Framing{};
    if (!head.fields.contains("Date")) head.fields.add("Date", http_date_now());
    const auto text = head_bytes(head, framing);
    if (gone_) co_return;
    std::array<asio::const_buffer, 2> pieces{asio::buffer(text), asio::buffer(body)};
    connection_.stream().deadline(write_limit());
    note(co_await connection_.stream().write(std::span(pieces).first(content && !body.empty() ? 2 : 1)));
}

Task<void> Downstream::refuse(core::ProblemResponse problem) {
    http::ResponseHead head;
    head.status = problem.status;
    head.reason = std::move(problem.reason);
    head.fields = std::move(problem.fields);
    co_await send(std::move(head), problem.body);
}

void Downstream::begin(http::ResponseHead head, http::Framing framing) {
    const bool content = response_has_body(request_.method, head.status);
    // An answer without content announces what one to GET would have, and that is no chunks for HTTP/1.0 either.
    if (content || framing.kind == http::Framing::Kind::chunked) framing = framing_for(request_.version, framing);
    if (!content && framing.kind == http::Framing::Kind::until_close) framing = http::Framing{};
    auto text = head_bytes(head, framing);
    if (!content) framing = http::Framing{};  // announced, and not sent
    writer_.emplace(connection_.stream(), framing, std::move(text));
}

Task<void> Downstream::flush() {
    const std::string_view nothing;
    co_await write(nothing);
}

Task<void> Downstream::write(std::string_view piece) {
    if (gone_) co_return;
    connection_.stream().deadline(write_limit());
    note(co_await writer_->write(piece));
}

Task<void> Downstream::write_last(std::string_view piece, const http::Fields& trailers) {
    if (gone_) co_return;
    connection_.stream().deadline(write_limit());
    if (trailers.empty()) {
        note(co_await writer_->write_last(piece));
        co_return;
    }
    if (!piece.empty()) note(co_await writer_->write(piece));
    if (!gone_) note(co_await writer_->finish(trailers));
}

bool Downstream::has_left() {
    constexpr std::size_t read_ahead_max = 16U << 10;
    if (gone_ || connection_.stream().is_quiet()) return gone_;
    // The end may stand behind another request, which is kept for its turn.
    if (connection_.buffered().size() >= read_ahead_max) return false;
    const auto read = connection_.try_fill(read_ahead_max);
    if (!read.error || read.error == asio::error::would_block) return false;
    const bool ended = read.error == asio::error::eof || read.error == net::tls_truncated();
    return !ended || http::keeps_alive(request_.version, request_.fields);
}

void Downstream::abort() {
    aborted_ = true;
    connection_.stream().reset();
}

Task<codec::Persistence> Downstream::settle() {
    if (gone_ || aborted_ || awaits_continue_ || persistence_ == codec::Persistence::close)
        co_return codec::Persistence::close;
    std::uint64_t drained = 0;
    while (!body_.finished() && drained < drain_bytes_max) {
        const auto piece = co_await body_.next();
        if (piece.has_error()) co_return codec::Persistence::close;
        drained += piece->size();
    }
    co_return body_.finished() ? persistence_ : codec::Persistence::close;
}

}  // namespace oncegate::proxy
