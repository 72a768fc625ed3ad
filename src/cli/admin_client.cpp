#include "cli/admin_client.hpp"

#include <fmt/format.h>
#include <boost/asio/co_spawn.hpp>
#include <boost/json/serialize.hpp>

#include "async/exit_on_exception.hpp"
#include "async/with_timeout.hpp"
#include "base/text/file.hpp"
#include "config/addresses.hpp"
#include "config/config.hpp"
#include "config/yaml/parser.hpp"
#include "upstream/fetch.hpp"

namespace oncegate::cli {

AdminReply AdminClient::post(const std::string& target, const boost::json::object& body) const {
    return send("POST", target, boost::json::serialize(body));
}

AdminReply AdminClient::send(const std::string& method, const std::string& target, const std::string& body) const {
    auto reply = std::move(send_all(method, {{target, body}}).front());
    if (!reply) throw AdminUnreachable(reply.error().message);
    return std::move(*reply);
}

std::vector<Result<AdminReply, Error>> AdminClient::send_all(const std::string& method,
                                                             const std::vector<Message>& messages) const {
    http::RequestHead head{
        method, {}, http::HttpVersion::http11, {{"Content-Type", "application/json"}, {"Connection", "close"}}};
    head.fields.add("Oncegate-Admin", "true");
    if (!token_.empty()) head.fields.add("Authorization", "Bearer " + token_);
    std::vector<Result<AdminReply, Error>> replies(messages.size(),
                                                   Error{server_.authority + ": the request timed out"});
    asio::io_context context(1);
    upstream::PoolOptions options;
    options.servers = {server_};
    options.connect = std::chrono::seconds(5);
    upstream::Pool pool(context.get_executor(), std::move(options));

    auto running = messages.size();
    for (std::size_t i = 0; i < messages.size(); ++i) {
        head.target = messages[i].target;
        auto request = upstream::fetch(pool, head, messages[i].body, {timeout_, timeout_, 64U << 20});
        asio::co_spawn(context, async::with_timeout(timeout_, std::move(request)),
                       [&, i](const std::exception_ptr& error, auto result) {
                           async::exit_on_exception("admin request", error);
                           if (result && result->has_error()) replies[i] = Error{result->error().message};
                           if (result && result->has_value())
                               replies[i] = AdminReply{(*result)->head.status, std::move((*result)->body)};
                           if (--running == 0) context.stop();
                       });
    }
    context.run();
    return replies;
}

base::Endpoint local_endpoint(const std::string& bind) {
    const auto address = config::parse_bind(bind).value();
    base::Endpoint server;
    server.host = address.host.empty() || address.host == "0.0.0.0" ? "127.0.0.1" : address.host;
    if (server.host == "::") server.host = "::1";
    server.port = address.port;
    const bool ipv6 = server.host.contains(':');
    server.authority =
        ipv6 ? fmt::format("[{}]:{}", server.host, server.port) : fmt::format("{}:{}", server.host, server.port);
    return server;
}

Result<base::Endpoint, Error> admin_endpoint(const std::string& option) {
    const auto address = option.empty() ? config::process_environment()(admin_variable).value_or("") : option;
    if (address.empty()) return local_endpoint(config::Admin().bind);
    if (config::parse_bind(address)) return local_endpoint(address);
    const bool lacks_scheme = address.contains(':') && !address.contains('/');
    const auto url = lacks_scheme ? "http://" + address : address;
    if (const auto server = config::parse_server(url); server && url.starts_with("http://")) return *server;
    return Error{fmt::format("{}: '{}' is not a valid admin address; use http://HOST:PORT",
                             option.empty() ? admin_variable : "--admin", config::redact_url(address))};
}

Result<std::string, Error> read_admin_token(const std::string& option) {
    const auto path = option.empty() ? config::process_environment()(token_file_variable).value_or("") : option;
    if (path.empty()) return {boost::system::in_place_value, ""};
    auto token = base::read_value_file(path);
    if (!token) return Error{fmt::format("cannot read file '{}': {}", path, token.error().message)};
    return token;
}

}  // namespace oncegate::cli
