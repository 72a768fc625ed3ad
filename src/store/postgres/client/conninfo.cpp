#include "store/postgres/client/conninfo.hpp"

#include <fmt/format.h>
#include <libpq-fe.h>

#include <algorithm>
#include <array>
#include <boost/algorithm/string/split.hpp>
#include <stdexcept>
#include <string_view>

#include "base/cidr.hpp"
#include "net/resolver.hpp"

namespace oncegate::store {
namespace {

std::vector<std::string> split(const std::string& list) {
    std::vector<std::string> parts;
    return boost::split(parts, list, [](char c) { return c == ','; });
}

/// Returns the value for host `index` of `count`. A list with a single value applies to all hosts.
std::string value_for_host(const std::vector<std::string>& list, std::size_t index, std::size_t count,
                           const char* name) {
    if (list.size() == 1) return list.front();
    if (list.size() != count)
        throw std::invalid_argument(
            fmt::format("the number of {} in the store URL does not match the number of servers", name));
    return list[index];
}

/// Without a host, libpq uses its default socket.
bool is_unix_socket(const std::string& host) { return host.empty() || host.front() == '/' || host.front() == '@'; }

bool is_resolvable_name(const std::string& host) { return !is_unix_socket(host) && !net::is_ip_literal(host); }

std::string extract_keyword(PgKeywords& keywords, std::string_view name) {
    for (auto pair = keywords.begin(); pair != keywords.end(); ++pair) {
        if (pair->first != name) continue;
        auto value = pair->second;
        keywords.erase(pair);
        return value;
    }
    return {};
}

/// Default libpq parameters, used unless the URL sets them. `target_session_attrs` skips read-only servers such as
/// standbys. The keepalive settings detect a dead server within 30 seconds, even while a reply is pending.
///
/// `tcp_user_timeout` stops retransmission after 10 seconds. Without it, a claim could reach the database long after
/// the client received an error, and would block retries with that idempotency key.
constexpr std::array<std::pair<const char*, const char*>, 5> defaults{{{"target_session_attrs", "read-write"},
                                                                       {"tcp_user_timeout", "10000"},
                                                                       {"keepalives_idle", "10"},
                                                                       {"keepalives_interval", "5"},
                                                                       {"keepalives_count", "3"}}};

/// Removes the part of `url` that libpq quotes at the end of a parse error, because it can contain the password. The
/// name of an unknown parameter is kept unless it could be the remainder of an unescaped password.
std::string redact_parse_error(const std::string& message, const std::string& url) {
    const bool is_safe = message.starts_with("invalid URI query parameter") && !url.contains("password=");
    const auto line = message.substr(0, message.find('\n'));
    return is_safe ? line : line.substr(0, line.find(": \""));
}

}  // namespace

PgKeywords pg_keywords(const std::string& url) {
    char* error = nullptr;
    const std::unique_ptr<PQconninfoOption, decltype(&PQconninfoFree)> options(PQconninfoParse(url.c_str(), &error),
                                                                               &PQconninfoFree);
    if (!options) {
        const std::string text = error == nullptr ? "out of memory" : error;
        PQfreemem(error);
        throw std::invalid_argument("invalid store URL: " + redact_parse_error(text, url));
    }
    PgKeywords keywords;
    for (const auto* option = options.get(); option->keyword != nullptr; ++option)
        if (option->val != nullptr) keywords.emplace_back(option->keyword, option->val);
    for (const auto& [name, value] : defaults) {
        const auto has_name = [&](const auto& pair) { return pair.first == name; };
        if (std::none_of(keywords.begin(), keywords.end(), has_name)) keywords.emplace_back(name, value);
    }
    keywords.emplace_back("fallback_application_name", "oncegate");
    keywords.emplace_back("client_encoding", "UTF8");
    return keywords;
}

PgRequirement take_requirement(PgKeywords& keywords) {
    // libpq then takes the hosts from PGHOST or a service file, and it tries the next one only if its own check fails.
    const auto names_server = [](const auto& pair) { return pair.first == "host" || pair.first == "hostaddr"; };
    if (std::ranges::none_of(keywords, names_server)) return PgRequirement::none;
    for (auto& [name, value] : keywords) {
        if (name != "target_session_attrs" || (value != "read-write" && value != "primary")) continue;
        return std::exchange(value, "any") == "primary" ? PgRequirement::primary : PgRequirement::writable;
    }
    return PgRequirement::none;
}

bool equal_ignoring_password(const std::string& left, const std::string& right) {
    const auto without_password = [](const std::string& url) {
        auto keywords = pg_keywords(url);
        extract_keyword(keywords, "password");
        return keywords;
    };
    try {
        return without_password(left) == without_password(right);
    } catch (const std::invalid_argument&) {
        return false;
    }
}

std::vector<PgServer> pg_servers(const std::string& url) {
    auto common = pg_keywords(url);
    const auto hosts = split(extract_keyword(common, "host"));
    const auto addresses = split(extract_keyword(common, "hostaddr"));
    const auto ports = split(extract_keyword(common, "port"));
    const auto count = std::max(hosts.size(), addresses.size());
    std::vector<PgServer> servers;
    for (std::size_t index = 0; index < count; ++index) {
        PgServer server;
        server.keywords = common;
        const auto host = value_for_host(hosts, index, count, "hosts");
        const auto address = value_for_host(addresses, index, count, "host addresses");
        server.port = value_for_host(ports, index, count, "ports");
        if (!host.empty()) server.keywords.emplace_back("host", host);
        if (!address.empty()) server.keywords.emplace_back("hostaddr", address);
        if (!server.port.empty()) server.keywords.emplace_back("port", server.port);
        if (address.empty() && is_resolvable_name(host)) server.resolve = host;
        servers.push_back(std::move(server));
    }
    return servers;
}

PgServer other_server(PgServer server, const std::string& host, const std::string& port, const std::string& database) {
    for (const auto* name : {"host", "hostaddr", "port", "dbname"}) extract_keyword(server.keywords, name);
    server.keywords.insert(server.keywords.end(), {{"host", host}, {"port", port}, {"dbname", database}});
    server.resolve = is_resolvable_name(host) ? host : "";
    server.port = port;
    return server;
}

bool is_local_server(const PgServer& server) {
    auto keywords = server.keywords;
    auto host = extract_keyword(keywords, "hostaddr");
    if (host.empty()) host = extract_keyword(keywords, "host");
    return is_unix_socket(host) || base::is_loopback(host);
}

ConnectionInfo::ConnectionInfo(const std::string& url) { replace(url); }

std::shared_ptr<const std::vector<PgServer>> ConnectionInfo::servers() const {
    const std::lock_guard lock(mutex_);
    return servers_;
}

void ConnectionInfo::replace(const std::string& url) {
    auto servers = std::make_shared<const std::vector<PgServer>>(pg_servers(url));
    const std::lock_guard lock(mutex_);
    servers_ = std::move(servers);
}

}  // namespace oncegate::store
