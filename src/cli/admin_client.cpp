#include "cli/admin_client.hpp"

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/json/serialize.hpp>
#include <exception>
#include <utility>

#include "base/cidr.hpp"
#include "codec/http1/body_reader.hpp"
#include "codec/http1/head_reader.hpp"
#include "codec/http1/message_writer.hpp"
#include "net/listener.hpp"
#include "upstream/connector.hpp"

namespace oncegate::cli {

using std::chrono::milliseconds;

namespace {

constexpr milliseconds connect_limit{5'000};

/// An erasure works for seconds, and a store may take its time.
constexpr milliseconds answer_limit{60'000};
constexpr std::size_t head_bytes_max = 64U << 10;
constexpr std::size_t body_bytes_max = 64U << 20;

[[noreturn]] void broke_off() { throw AdminUnreachable("the answer broke off, or none came in time"); }

Task<void> exchange(const base::Endpoint& to, const http::RequestHead& request, const std::string& body,
                    AdminReply& reply) {
    const auto executor = co_await asio::this_coro::executor;
    upstream::Connector connector(executor, upstream::ConnectorOptions());
    base::Endpoint server;
    server.host = to.host;
    server.port = to.port;
    server.authority = to.authority;
    auto stream = co_await connector.connect(server, connect_limit);
    if (stream.has_error()) throw AdminUnreachable(stream.error().text());
    net::BufferedStream connection(std::move(*stream));
    connection.stream().deadline(answer_limit);
    const http::Framing framing{http::Framing::Kind::length, body.size()};
    codec::BodyWriter writer(connection.stream(), framing, codec::request_head_bytes(request, framing));
    co_await writer.write_last(body);  // a refusal may come before all of it is taken
    const auto head = co_await codec::read_response_head(connection, head_bytes_max);
    if (head.has_error()) broke_off();
    const auto answered = http::response_framing(request.method, *head);
    if (answered.has_error()) broke_off();
    reply.status = head->status;
    for (codec::BodyReader reader(connection, *answered, answer_limit);;) {
        const auto piece = co_await reader.next();
        if (piece.has_error() || reply.body.size() > body_bytes_max) broke_off();
        if (piece->empty()) break;
        reply.body.append(*piece);
    }
    connection.stream().close();
}

}  // namespace

AdminReply AdminClient::get(const std::string& target) const { return ask("GET", target, {}); }

AdminReply AdminClient::post(const std::string& target, const boost::json::object& body) const {
    return ask("POST", target, boost::json::serialize(body));
}

AdminReply AdminClient::ask(const std::string& method, const std::string& target, const std::string& body) const {
    http::RequestHead head;
    head.method = method;
    head.target = target;
    head.fields = {{"Host", server_.authority}, {"Content-Type", "application/json"}, {"Connection", "close"}};
    if (!token_.empty()) head.fields.add("Authorization", "Bearer " + token_);
    AdminReply reply;
    std::exception_ptr escaped;
    asio::io_context context(1);
    asio::co_spawn(context, exchange(server_, head, body, reply),
                   [&escaped](std::exception_ptr failure) { escaped = std::move(failure); });
    context.run();
    try {
        if (escaped) std::rethrow_exception(escaped);
    } catch (const AdminUnreachable& failure) {
        throw AdminUnreachable(server_.authority + ": " + failure.what());
    }
    return reply;
}

base::Endpoint admin_address_of(const config::Admin& admin) {
    const auto bind = net::parse_bind(admin.bind).value_or(net::BindAddress());
    const bool everywhere = bind.host.empty() || bind.host == "*" || bind.host == "0.0.0.0";
    base::Endpoint server;
    server.host = everywhere ? "127.0.0.1" : base::canonical_address(bind.host).value_or(bind.host);
    if (server.host == "::") server.host = "::1";
    server.port = bind.port;
    const bool six = server.host.find(':') != std::string::npos;
    server.authority = (six ? "[" + server.host + "]" : server.host) + ":" + std::to_string(server.port);
    return server;
}

}  // namespace oncegate::cli
