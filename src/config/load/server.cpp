#include "config/load/server.hpp"

#include <charconv>
#include <utility>

#include "base/text/ascii.hpp"
#include "config/addresses.hpp"
#include "config/yaml/readers.hpp"
#include "config/yaml/section.hpp"

namespace oncegate::config {

namespace {

void check_listener_overlap(const Node& first, const Node& second, Diagnostics& errors) {
    if (!binds_overlap(first.text, second.text)) return;
    if (first.text == second.text) return errors.add(second, "{} is already used by another listener", second.text);
    errors.add(second, "{} overlaps with {} on line {}; use a different address or port", second.text, first.text,
               first.location.line);
}

void check_admin_overlap(const Node& listener, const Node* admin_node, const std::string& admin, Diagnostics& errors) {
    if (!binds_overlap(listener.text, admin)) return;
    const bool equal = listener.text == admin;
    if (admin_node == nullptr) {
        const std::string conflict =
            equal ? "is also the default admin address" : "overlaps with the default admin address ";
        return errors.add(listener, "{} {}{}; set admin.bind to a different address", listener.text, conflict,
                          equal ? "" : admin);
    }
    const std::string line = " on line " + std::to_string(listener.location.line);
    if (equal) return errors.add(*admin_node, "{} is already used by the listener{}", admin, line);
    errors.add(*admin_node, "{} overlaps with the listener {}{}; use a different address or port", admin, listener.text,
               line);
}

std::optional<std::string> bind(const Node& node, Diagnostics& errors) {
    return parse_scalar(node, errors, parse_bind) ? std::optional(node.text) : std::nullopt;
}

const Choice<base::ClientAuth> client_auth_modes{{{"none", base::ClientAuth::none},
                                                  {"optional", base::ClientAuth::optional},
                                                  {"required", base::ClientAuth::required}}};

/// The YAML nodes at which a listener first sets `client_ca` and `client_auth`. Both settings apply to the whole
/// listener but can be written in any of its certificate entries.
struct ClientAuthNodes {
    const Node* ca_node = nullptr;
    const Node* auth_node = nullptr;
    bool has_client_auth = false;  ///< True if `client_auth` is present, even if its value is invalid.
};

/// Stores a listener's first `client_ca` or `client_auth` value in `target`, and reports an error if a later
/// certificate entry has a different value. If client authentication varied by certificate, a client could bypass it by
/// sending another server name (SNI).
template <class T>
void merge_listener_value(const Node& node, const Node*& first, T& target, T value, Diagnostics& errors) {
    if (first == nullptr) {
        first = &node;
        target = std::move(value);
    } else if (value != target) {
        errors.add(node,
                   "must match the value on line {} because this setting applies to all certificates of the listener",
                   first->location.line);
    }
}

void load_certificate(const Node& node, ListenerTls& tls, ClientAuthNodes& nodes, Diagnostics& errors) {
    Section section(node, errors);
    CertificateFiles files;
    section.read("certificate", files.certificate, readable_file);
    section.read("private_key", files.private_key, readable_file);
    if (const Node* ca = section.find("client_ca")) {
        merge_listener_value(*ca, nodes.ca_node, tls.client_ca, readable_file(*ca, errors).value_or(""), errors);
    }
    if (const Node* auth = section.find("client_auth")) {
        nodes.has_client_auth = true;
        if (const auto value = client_auth_modes(*auth, errors)) {
            merge_listener_value(*auth, nodes.auth_node, tls.client_auth, *value, errors);
        }
    }
    section.finish();
    tls.certificates.push_back(std::move(files));
}

void load_listener_tls(const Node& node, ListenerTls& tls, Diagnostics& errors) {
    ClientAuthNodes nodes;
    for (const Node* item :
         one_or_more(node, errors, "must contain at least one entry with certificate and private_key")) {
        load_certificate(*item, tls, nodes, errors);
    }
    if (tls.client_auth != base::ClientAuth::none && nodes.ca_node == nullptr) {
        errors.add(*nodes.auth_node, "requires client_ca to verify client certificates");
    }
    if (nodes.ca_node != nullptr && !nodes.has_client_auth) {
        errors.add(*nodes.ca_node, "has no effect unless client_auth is 'optional' or 'required'");
    }
}

std::optional<std::string> listener_bind(const Node& node, Diagnostics& errors) {
    if (!node.text.starts_with("unix:")) return bind(node, errors);
    return name(node, errors) && parse_scalar(node, errors, parse_server) ? std::optional(node.text) : std::nullopt;
}

std::optional<base::Protocols> listener_protocols(const Node& node, Diagnostics& errors) {
    static const Choice<bool base::Protocols::*> members{
        {{"http1", &base::Protocols::http1}, {"http2", &base::Protocols::http2}}};
    base::Protocols protocols{false, false};
    for (const Node* item : list_items(node, errors, "must contain http1, http2 or both")) {
        const auto member = members(*item, errors);
        if (member && std::exchange(protocols.**member, true)) errors.add(*item, "is already in this list");
    }
    return protocols;
}

std::optional<unsigned> socket_mode(const Node& node, Diagnostics& errors) {
    const auto value = text(node, errors);
    if (!value) return std::nullopt;
    unsigned mode = 0;
    const auto [end, error] = std::from_chars(value->data(), value->data() + value->size(), mode, 8);
    if (error != std::errc() || end != value->data() + value->size() || mode > 0777)
        return errors.reject(node, "'{}' is not a valid file mode; use octal digits, such as \"0660\"", *value);
    return mode;
}

/// Reads a boolean or a port number. `true` is port 443, and `false` is 0.
std::optional<std::uint64_t> redirect_port(const Node& node, Diagnostics& errors) {
    if (!node.text.empty() && base::is_digit(node.text.front())) return Integer{}(node, errors);
    const auto enabled = flag(node, errors);
    if (!enabled) return std::nullopt;
    return *enabled ? 443U : 0U;
}

void load_listener(const Node& node, Server& server, Diagnostics& errors) {
    Section section(node, errors);
    Listener listener;
    section.read("bind", listener.bind, listener_bind);
    if (const Node* tls = section.find("tls")) load_listener_tls(*tls, listener.tls.emplace(), errors);
    section.read("proxy_protocol", listener.proxy_protocol, flag);
    section.read("protocols", listener.protocols, listener_protocols);
    section.read("socket_mode", listener.socket_mode, socket_mode);
    section.read("https_redirect", listener.https_redirect, redirect_port);
    if (listener.socket_mode != Listener().socket_mode && !listener.bind.empty() && listener.unix_path().empty())
        errors.add(*node.find("socket_mode"), "has no effect unless bind is a unix socket");
    if (listener.https_redirect != 0 && listener.tls)
        errors.add(*node.find("https_redirect"), "has no effect on a listener with tls");
    section.finish();
    server.listeners.push_back(std::move(listener));
}

void load_trusted_proxies(const Node& node, Server& server, Diagnostics& errors) {
    for (const Node* item : list_items(node, errors)) {
        const auto value = text(*item, errors);
        if (!value) continue;
        const auto network = base::Cidr::parse(*value);
        if (*value == "unix") {
            server.trust_unix_peers = true;
        } else if (!network) {
            errors.add(*item, "'{}' is not a valid IP address or CIDR range, such as 10.0.0.0/8", *value);
        } else if (network->masked() != *network) {
            errors.add(*item,
                       "'{}' has host bits set; use {} for the network, or omit the prefix length for a single address",
                       *value, network->masked().text());
        } else {
            server.trusted_proxies.push_back(*network);
        }
    }
}

void load_limits(const Node& node, Limits& limits, Diagnostics& errors) {
    Section section(node, errors);
    section.read("request_head", limits.request_head, Size{});
    section.read("request_body", limits.request_body, Size{});
    section.read("memory_body", limits.memory_body, Size{});
    limits.spool = std::max(limits.spool, limits.request_body);
    section.read("spool", limits.spool, Size{});
    if (limits.spool < limits.request_body) {
        errors.add(*node.find("spool"), "must be at least limits.request_body ({})", size_text(limits.request_body));
    }
    section.read("connections", limits.connections, Integer{});
    section.read("in_flight", limits.in_flight, Integer{});
    section.read("min_body_rate", limits.min_body_rate, Size{});
    section.finish();
}

void load_timeouts(const Node& node, Timeouts& timeouts, Diagnostics& errors) {
    Section section(node, errors, "{ head: 10s }");
    section.read("head", timeouts.head, Duration{});
    section.read("body_idle", timeouts.body_idle, Duration{});
    section.read("keep_alive", timeouts.keep_alive, Duration{});
    section.read("write_idle", timeouts.write_idle, Duration{});
    section.read("drain", timeouts.drain, Duration{});
    section.finish();
}

}  // namespace

void load_server(const Node& node, Server& server, Diagnostics& errors) {
    Section section(node, errors);
    if (const Node* listeners = section.find("listeners")) {
        for (const Node* item :
             list_items(*listeners, errors, "must contain at least one listener, such as { bind: 127.0.0.1:8080 }"))
            load_listener(*item, server, errors);
    }
    section.read("threads", server.threads, Integer{});
    if (const Node* proxies = section.find("trusted_proxies")) load_trusted_proxies(*proxies, server, errors);
    if (const Node* limits = section.find("limits")) load_limits(*limits, server.limits, errors);
    if (const Node* timeouts = section.find("timeouts")) load_timeouts(*timeouts, server.timeouts, errors);
    section.finish();
}

std::size_t worker_threads(const Config& config, std::size_t cpus) {
    // With this default, ten instances fit within PostgreSQL's default max_connections of 100.
    constexpr std::size_t default_connections = 8;
    if (config.server.threads > 0) return config.server.threads;
    if (config.store.url.starts_with("sqlite:")) return cpus;
    return std::min(cpus, config.store.connections > 0 ? config.store.connections : default_connections);
}

void load_admin(const Node& node, Admin& admin, Diagnostics& errors) {
    Section section(node, errors, "{ bind: 127.0.0.1:9901 }");
    const Node* address = section.find("bind");
    if (address != nullptr) admin.bind = bind(*address, errors).value_or(admin.bind);
    const Node* token_file = section.find("token_file");
    if (token_file != nullptr) admin.token = read_secret(*token_file, errors).value_or("");
    if (token_file == nullptr && !parse_bind(admin.bind)->is_loopback()) {
        errors.add(*address, "{} is not a loopback address, so admin.token_file is required", admin.bind);
    }
    section.finish();
}

void load_log(const Node& node, Log& log, Diagnostics& errors) {
    static const Choice<Log::Level> levels{{{"debug", Log::Level::debug},
                                            {"info", Log::Level::info},
                                            {"warning", Log::Level::warning},
                                            {"error", Log::Level::error}}};
    static const Choice<Log::Format> formats{{{"json", Log::Format::json}, {"text", Log::Format::text}}};
    static const Choice<Log::Keys> keys{{{"hash", Log::Keys::hash}, {"plain", Log::Keys::plain}}};
    Section section(node, errors);
    section.read("level", log.level, levels);
    section.read("format", log.format, formats);
    section.read("keys", log.keys, keys);
    section.read("hash_key_file", log.hash_key, read_secret);
    section.read("file", log.file, name);
    section.read("slow", log.slow, Duration{});
    section.read("access", log.access, flag);
    section.finish();
}

void load_tracing(const Node& node, Tracing& tracing, Diagnostics& errors) {
    Section section(node, errors);
    if (const Node* collector = section.find("otlp")) {
        if (auto url = parse_scalar(*collector, errors, parse_service_url)) {
            tracing.server = std::move(url->server);
            // /v1/traces is the default path in the OTLP/HTTP specification.
            tracing.target = url->target == "/" ? "/v1/traces" : std::move(url->target);
        }
    }
    section.read("sample", tracing.sample, fraction);
    section.finish();
}

void check_binds(const Node& root, const Admin& admin, Diagnostics& errors) {
    const auto child = [](const Node* parent, const char* key) { return parent ? parent->find(key) : nullptr; };
    const Node* listeners = child(root.find("server"), "listeners");
    if (listeners == nullptr) return;
    std::vector<const Node*> earlier;
    for (const auto& item : listeners->items) {
        const Node* address = item.find("bind");
        if (address == nullptr) continue;
        for (const Node* other : earlier) check_listener_overlap(*other, *address, errors);
        check_admin_overlap(*address, child(root.find("admin"), "bind"), admin.bind, errors);
        earlier.push_back(address);
    }
}

}  // namespace oncegate::config
