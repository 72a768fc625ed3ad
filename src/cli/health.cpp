#include "cli/health.hpp"

#include <boost/asio/ip/tcp.hpp>
#include <chrono>
#include <iostream>
#include <iterator>
#include <optional>

#include "cli/exit_code.hpp"
#include "config/addresses.hpp"
#include "config/load/load.hpp"
#include "net/listener.hpp"

namespace oncegate::cli {

namespace {

/// For connecting, asking and reading together. Less than the limits that container engines set by default.
constexpr std::chrono::seconds patience{3};

/// A listener on every address is asked on the loopback.
std::string url_of(const std::string& bind) {
    const auto colon = bind.rfind(':');
    const auto host = bind.substr(0, colon);
    const bool everywhere = host.empty() || host == "*" || host == "0.0.0.0";
    return "http://" + (everywhere ? "127.0.0.1" : host == "[::]" ? "[::1]" : host) + bind.substr(colon);
}

std::optional<base::Endpoint> listener_of(const HealthOptions& question) {
    std::string url = question.admin;
    if (!question.config_file.empty()) {
        const auto bind = config::admin_bind_of(question.config_file, config::process_environment());
        if (!bind) {
            std::cerr << "oncegate: " << question.config_file << " does not say where the admin listener is\n";
            return std::nullopt;
        }
        url = url_of(*bind);
    }
    if (const auto server = config::parse_server(url); server && url.starts_with("http://")) return *server;
    std::cerr << "oncegate: http://HOST:PORT is expected, not '" << url << "'\n";
    return std::nullopt;
}

}  // namespace

int run_health(const HealthOptions& question) {
    const auto server = listener_of(question);
    if (!server) return exit_bad_input;
    const std::string path = question.subject == HealthOptions::Subject::liveness ? "/healthz" : "/readyz";

    boost::asio::ip::tcp::iostream connection;
    connection.expires_after(patience);
    connection.connect(server->host, std::to_string(server->port));
    connection << "GET " << path << " HTTP/1.1\r\nHost: " << server->authority << "\r\nConnection: close\r\n\r\n"
               << std::flush;
    std::string version;
    int status = 0;
    connection >> version >> status;
    if (!connection || !version.starts_with("HTTP/")) {
        std::cerr << "oncegate: no answer from " << server->authority << ": " << connection.error().message()
                  << " (-c FILE or --admin URL says where the admin listener is)\n";
        return exit_bad_input;
    }
    const std::string rest{std::istreambuf_iterator<char>(connection), std::istreambuf_iterator<char>()};
    const auto content = rest.find("\r\n\r\n");
    if (content != std::string::npos) (status == 200 ? std::cout : std::cerr) << rest.substr(content + 4) << '\n';
    return status == 200 ? exit_ok : exit_bad_input;
}

}  // namespace oncegate::cli
