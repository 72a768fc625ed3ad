#include "admin/server.hpp"

#include <array>
#include <boost/asio/this_coro.hpp>
#include <utility>

#include "admin/api/body_reader.hpp"
#include "codec/http1/head_reader.hpp"
#include "codec/http1/message_writer.hpp"
#include "core/policy/problem.hpp"
#include "http/framing.hpp"
#include "net/lingering_close.hpp"

namespace oncegate::admin {

using std::chrono::milliseconds;

namespace {

constexpr std::size_t head_bytes_max = 32U << 10;
constexpr milliseconds idle_limit{60'000};
constexpr milliseconds head_limit{10'000};
constexpr milliseconds write_limit{10'000};
constexpr net::Lingering lingering{milliseconds(1'000), milliseconds(10'000)};

std::string response_bytes(const http::RequestHead& request, const Response& answer, codec::Persistence persistence) {
    http::ResponseHead head;
    head.status = answer.status;
    head.reason = std::string(http::reason_phrase(answer.status));
    head.fields.add("Content-Type", answer.content_type);
    head.fields.add("Cache-Control", "no-store");
    head.fields.add("X-Content-Type-Options", "nosniff");
    for (const auto field : answer.fields) head.fields.add(field.name, field.value);
    const http::Framing framing{http::Framing::Kind::length, answer.body.size()};
    auto bytes = codec::response_head_bytes(head, framing, request.version, persistence);
    if (request.method != "HEAD") bytes.append(answer.body);
    return bytes;
}

/// False when the peer did not take it.
Task<bool> send(net::BufferedStream& connection, const std::string& bytes) {
    const std::array<asio::const_buffer, 1> pieces{asio::buffer(bytes)};
    connection.stream().deadline(write_limit);
    const auto written = co_await connection.stream().write(pieces);
    co_return !written.error;
}

}  // namespace

Task<void> AdminServer::serve(std::unique_ptr<net::Stream> stream) {
    net::BufferedStream connection(std::move(stream));
    auto after = After::next_request;
    while (after == After::next_request) {
        connection.stream().deadline(idle_limit);
        const auto head = co_await codec::read_request_head(connection, head_bytes_max, head_limit);
        after = After::close;
        if (head.has_value()) {
            after = co_await serve_request(connection, *head);
        } else if (head.error().kind == codec::NoHead::Kind::malformed) {
            const auto& fault = head.error().fault;
            const auto refusal = response_bytes({}, problem(fault.status, fault.detail), codec::Persistence::close);
            co_await send(connection, refusal);
            after = After::close_unread;
        }
    }
    if (after == After::close_unread) co_return co_await net::lingering_close(connection, lingering);
    connection.stream().close();
}

Task<AdminServer::After> AdminServer::serve_request(net::BufferedStream& connection, const http::RequestHead& head) {
    const auto reply = co_await reply_to(connection, head);
    const bool last = closing_ || !reply.read || !http::keeps_alive(head.version, head.fields);
    const auto bytes =
        response_bytes(head, reply.answer, last ? codec::Persistence::close : codec::Persistence::keep_alive);
    const bool sent = co_await send(connection, bytes);
    if (sent && !last) co_return After::next_request;
    co_return reply.read ? After::close : After::close_unread;
}

Task<AdminServer::Reply> AdminServer::reply_to(net::BufferedStream& connection, const http::RequestHead& head) {
    Reply reply;
    const auto framing = http::request_framing(head);
    if (framing.has_error()) {
        reply.answer = problem(framing.error().status, framing.error().detail);
        co_return reply;
    }
    reply.read = framing->kind == http::Framing::Kind::none;
    const std::string peer = connection.stream().peer_address();
    const auto config = services_.status.config();
    const auto admitted = route_request(head, config->admin);
    if (admitted.has_error()) {
        reply.answer = admitted.error();
        if (reply.answer.status == 401)
            services_.log.warn_throttled("admin", "no admin token in a request from " + peer);
        co_return reply;
    }
    MemoryReservation share(body_bytes_);
    std::string body;
    if (!is_read(head.method)) {  // what only reads has no use for a body, and its connection ends
        auto content = co_await read_content(connection, head, *framing, share);
        reply.read = content.has_value();
        if (content.has_error()) {
            reply.answer = std::move(content).error();
            co_return reply;
        }
        body = std::move(*content);
    }
    const Request call{services_, head, admitted->path_parameter, body, peer};
    reply.answer = co_await ask(*admitted->endpoint, call);
    co_return reply;
}

Task<Response> AdminServer::ask(const Endpoint& endpoint, const Request& call) {
    // An operator's change must not stay half done because the program is told to stop.
    co_await asio::this_coro::reset_cancellation_state(asio::disable_cancellation());
    Response answer;
    std::string escaped;
    try {
        answer = co_await endpoint.handler(call);
    } catch (const std::exception& failure) {
        escaped = failure.what();
    }
    if (!escaped.empty()) {
        services_.log.error(std::string("admin: ").append(endpoint.path).append(": ").append(escaped));
        answer = problem(500, "This failed. The program's log says why.");
    }
    co_await asio::this_coro::reset_cancellation_state();
    co_return answer;
}

Task<Response> AdminServer::answer(http::RequestHead head, std::string body, std::string peer) {
    const auto config = services_.status.config();
    const auto admitted = route_request(head, config->admin);
    if (admitted.has_error()) co_return admitted.error();
    const Request call{services_, head, admitted->path_parameter, body, peer};
    co_return co_await ask(*admitted->endpoint, call);
}

}  // namespace oncegate::admin
