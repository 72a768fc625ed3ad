#include "admin/server.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>

#include "async/counters.hpp"
#include "codec/http1/server_connection.hpp"

namespace oncegate::admin {

namespace {

constexpr codec::Timeout io_timeout{10'000};
constexpr std::size_t max_connections = 1000;
constexpr std::size_t max_body_bytes = 8U << 20;
constexpr std::size_t max_total_body_bytes = 64U << 20;

Task<void> send_response(codec::ServerStream& stream, Response response) {
    auto head = http::response_head(response.status, {{"Content-Type", response.content_type},
                                                      {"Cache-Control", "no-store"},
                                                      {"X-Content-Type-Options", "nosniff"}});
    for (const auto field : response.fields) head.fields.add(field.name, field.value);
    stream.start_response(std::move(head), response.body.size());
    const codec::BodyPart body{response.body, true};
    co_await stream.write(body, io_timeout);
}

Task<Result<std::string, Response>> read_request_body(codec::ServerStream& stream, async::Reservation& memory) {
    std::string body;
    while (stream.declared_length().value_or(0) <= max_body_bytes) {
        const auto part = co_await stream.read(io_timeout, 1);
        if (!part) co_return problem(part.error().status, part.error().detail);
        body.append(part->data);
        if (body.size() > max_body_bytes) break;
        if (!memory.grow_to(body.size(), max_total_body_bytes))
            co_return problem(503, "Too many large requests are in progress.", {{"Retry-After", "1"}});
        if (part->last) co_return std::move(body);
    }
    co_return problem(413, "The body exceeds 8 MiB. Larger responses can only be recorded through the proxy.");
}

PeerUser identify_user(net::Stream& socket) {
    const auto* peer = socket.peer_socket();
    const auto id = peer != nullptr ? peer->user() : std::nullopt;
    if (!id) return PeerUser::unknown;
    return *id == 0 || *id == ::geteuid() ? PeerUser::privileged : PeerUser::other;
}

void log_refusal(const Services& services, const http::RequestHead& head, int status, const std::string& peer,
                 PeerUser user) {
    if (status == 401) services.log.warn_throttled("admin", "missing or invalid admin token in a request from " + peer);
    if (status != 403) return;
    const auto config = services.status.config();
    if (const auto* token = find_token(head, config->admin)) {
        services.log.warn_throttled("admin", fmt::format("refused a request with the token '{}' (role {}) from {}",
                                                         token->name, base::name_of(token->role), peer));
    } else if (user != PeerUser::privileged) {
        services.log.warn_throttled("admin", "refused a request of another or unknown user; see admin.token_file");
    }
}

}  // namespace

Task<void> AdminServer::serve(std::unique_ptr<net::Stream> stream) {
    if (connections_.size() >= max_connections && !close_oldest_idle()) co_return;
    Connection handler(*this, *stream);
    connections_.push_back(handler);
    codec::http1::ServerConnection connection(std::move(stream), handler);
    co_await connection.serve();
    if (closing_) connection.drain();
    co_await connection.close();
}

bool AdminServer::close_oldest_idle() {
    const auto oldest = std::ranges::find_if(connections_, &Connection::is_idle);
    if (oldest == connections_.end()) return false;
    oldest->socket.close();
    oldest->unlink();
    return true;
}

Task<void> AdminServer::Connection::handle(codec::ServerStream& stream) {
    auto response = co_await read_and_respond(stream);
    // Close the connection instead of draining an unread request body.
    const auto rest = stream.try_read(1);
    const bool unread = !rest || rest->has_error() || !(*rest)->data.empty();
    if (server.closing_ || unread) stream.close_after_response();
    co_await send_response(stream, std::move(response));
}

Task<void> AdminServer::Connection::reject(codec::ServerStream& stream, codec::StreamError error) {
    return send_response(stream, problem(error.status, error.detail));
}

Task<Response> AdminServer::Connection::read_and_respond(codec::ServerStream& stream) {
    const auto& head = stream.request();
    async::Reservation memory(server.body_bytes_);
    Result<std::string, Response> body;
    const auto user = identify_user(socket);
    // Check access before reading the body, so that unauthorized clients cannot make the server buffer data.
    if (!is_read(head.method) && route_request(head, user, server.services_.status.config()->admin))
        body = co_await read_request_body(stream, memory);
    if (!body) co_return body.error();
    // A request can remain in the buffer of a closed connection. Its client could not learn the result of a change.
    if (!is_linked()) co_return problem(503, "The admin listener has too many connections.");
    is_idle = false;
    auto response = co_await server.respond(head, std::move(*body), std::string(stream.peer().address), user);
    is_idle = true;
    unlink();
    server.connections_.push_back(*this);
    co_return response;
}

Task<Response> AdminServer::respond(http::RequestHead head, std::string body, std::string peer, PeerUser user) {
    const auto match = route_request(head, user, services_.status.config()->admin);
    if (!match) {
        log_refusal(services_, head, match.error().status, peer, user);
        co_return match.error();
    }
    // Disable cancellation while the handler runs, so that a shutdown cannot leave an operator's change half done.
    co_await asio::this_coro::reset_cancellation_state(asio::disable_cancellation());
    const Request request{services_, head, match->path_parameter, body, peer, match->sender};
    Response response;
    try {
        response = co_await match->endpoint->handler(request);
    } catch (const std::exception& error) {
        services_.log.error(fmt::format("admin: {}: {}", match->endpoint->path, error.what()));
        response = problem(500, "An internal error occurred. See the error log for details.");
    }
    co_await asio::this_coro::reset_cancellation_state();
    co_return response;
}

}  // namespace oncegate::admin
