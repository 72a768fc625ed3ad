// The process-wide sections `server`, `log` and `tracing`.

#include <charconv>
#include <utility>

#include "base/cidr.hpp"
#include "base/text/ascii.hpp"
#include "config/addresses.hpp"
#include "config/load/sections.hpp"

namespace oncegate::config {

namespace {

using namespace std::chrono_literals;
using base::ClientAuth;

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

/// An entry of a listener's `tls` setting. `client_ca` and `client_auth` apply to the whole listener, but can be
/// written in any entry.
struct TlsEntry {
    std::string certificate;
    std::string private_key;
    std::string client_ca;
    ClientAuth client_auth = ListenerTls().client_auth;
};

constexpr Setting<TlsEntry> listener_tls_settings[] = {
    {"certificate", member<&TlsEntry::certificate>(), file_path, required, "The PEM certificate chain, leaf first."},
    {"private_key", member<&TlsEntry::private_key>(), file_path, required, "The PEM private key of the certificate."},
    {"client_ca", member<&TlsEntry::client_ca>(), nullable(file_path), none,
     "The PEM CA certificates used to verify client certificates."},
    {"client_auth",
     choice<&TlsEntry::client_auth, ClientAuth::none, ClientAuth::optional, ClientAuth::required>(
         "none optional required"),
     "Whether clients must present a TLS certificate."},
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

void read_listener_tls(const Node& node, Diagnostics& errors, ListenerTls& tls) {
    const Node* first_ca = nullptr;
    const Node* first_auth = nullptr;
    bool has_client_auth = false;  // Also true if the value is invalid.
    for (const Node* item :
         list_items(node, errors, "must contain at least one entry with certificate and private_key")) {
        TlsEntry entry;
        Section section(*item, errors);
        section.read(listener_tls_settings, entry);
        tls.certificates.push_back({entry.certificate, entry.private_key});
        if (const Node* ca = section.find("client_ca"))
            merge_listener_value(*ca, first_ca, tls.client_ca, entry.client_ca, errors);
        if (const Node* auth = section.find_valid("client_auth"))
            merge_listener_value(*auth, first_auth, tls.client_auth, entry.client_auth, errors);
        if (section.find("client_auth") != nullptr) has_client_auth = true;
    }
    if (tls.client_auth != ClientAuth::none && first_ca == nullptr)
        errors.add(*first_auth, "requires client_ca to verify client certificates");
    if (first_ca != nullptr && !has_client_auth)
        errors.add(*first_ca, "has no effect unless client_auth is 'optional' or 'required'");
}

std::optional<std::string> listener_bind(const Node& node, Diagnostics& errors) {
    if (!node.text.starts_with("unix:")) return bind_address(node, errors);
    return name(node, errors) && parse_scalar(node, errors, parse_server) ? std::optional(node.text) : std::nullopt;
}

void read_protocols(const Node& node, Diagnostics& errors, base::Protocols& protocols) {
    protocols = {false, false};
    for (const Node* item : list_items(node, errors, "must contain http1, http2 or both")) {
        if (!read_keyword(*item, errors)) continue;
        if (std::exchange(item->text == "http1" ? protocols.http1 : protocols.http2, true))
            errors.add(*item, "is already in this list");
    }
}

std::string show_protocols(const base::Protocols& protocols) {
    return !protocols.http2 ? "[http1]" : protocols.http1 ? "[http1, http2]" : "[http2]";
}

std::optional<unsigned> read_mode(const Node& node, Diagnostics& errors) {
    const auto value = text(node, errors);
    if (!value) return std::nullopt;
    unsigned mode = 0;
    const auto [end, error] = std::from_chars(value->data(), value->data() + value->size(), mode, 8);
    if (error != std::errc() || end != value->data() + value->size() || mode > 0777)
        return errors.reject(node, "'{}' is not a valid file mode; use octal digits, such as \"0660\"", *value);
    return mode;
}

std::string show_mode(unsigned mode) { return fmt::format("{:04o}", mode); }

/// Reads a boolean or a port number. `true` is port 443, and `false` is 0.
void read_redirect(const Node& node, Diagnostics& errors, std::uint16_t& port) {
    if (!node.text.empty() && base::is_digit(node.text.front())) return read_value(node, errors, port);
    if (const auto enabled = flag(node, errors)) port = *enabled ? 443 : 0;
}

std::string show_redirect(std::uint16_t port) { return port == 0 ? "false" : yaml_text(port); }

constexpr Setting<Listener> listener_settings[] = {
    {"bind", member<&Listener::bind>(), text_value("`ADDRESS:PORT` or `unix:/PATH`", listener_bind), required,
     "The IP address and port, which must not overlap with another listener."},
    {"tls", member<&Listener::tls, read_listener_tls>(),
     single_or_list(mapping_of<listener_tls_settings>(), "mapping or list of mappings"), none,
     "Enables TLS 1.2 and 1.3."},
    {"proxy_protocol", member<&Listener::proxy_protocol>(), boolean,
     "Requires a PROXY protocol v1 or v2 header on each connection and uses its source address as the peer address."},
    {"protocols", member<&Listener::protocols, read_protocols, show_protocols>(),
     list_of(one_of("http1 http2"), "list of {}"), "The HTTP versions to accept."},
    {"socket_mode", member<&Listener::socket_mode, read_mode, show_mode>(), text_value("octal file mode"),
     "The permissions of a Unix socket."},
    {"https_redirect", member<&Listener::https_redirect, read_redirect, show_redirect>(),
     with_keywords(integer(1, 65'535), "true false", "boolean or port"),
     "Responds to cleartext requests with status 308 and the same URL on this HTTPS port; `true` means 443."},
};

void check_listener(const Section& section, Diagnostics& errors, const Listener& listener) {
    if (listener.socket_mode != Listener().socket_mode && !listener.bind.empty() && listener.unix_path().empty())
        errors.add(*section.find("socket_mode"), "has no effect unless bind is a unix socket");
    if (listener.https_redirect != 0 && listener.tls)
        errors.add(*section.find("https_redirect"), "has no effect on a listener with tls");
}

void read_listeners(const Node& node, Diagnostics& errors, std::vector<Listener>& listeners) {
    for (const Node* item :
         list_items(node, errors, "must contain at least one listener, such as { bind: 127.0.0.1:8080 }"))
        read_mapping<listener_settings, check_listener>(*item, errors, listeners.emplace_back());
}

void read_proxies(const Node& node, Diagnostics& errors, Server& server) {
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

std::string show_proxies(const std::vector<base::Cidr>& networks) {
    return fmt::format("[{}]", comma_separated(networks, [](const base::Cidr& network) { return network.text(); }));
}

constexpr Setting<Limits> limit_settings[] = {
    {"request_head", member<&Limits::request_head>(), byte_size(kib, 16 * mib),
     "The maximum combined size of the request line and headers."},
    {"request_body", member<&Limits::request_body>(), byte_size(0, tib),
     "The maximum request body size, unless a route overrides it."},
    {"memory", member<&Limits::memory>(), byte_size(0, 1024 * tib, "size ({}; at least 64MiB unless 0)"),
     "The memory budget of the process."},
    {"spool", member<&Limits::spool>(), byte_size(0, 1024 * tib, "size ({}, at least `request_body`)"),
     "The maximum total size of the temporary files in which one process buffers large bodies."},
    {"connections", member<&Limits::connections>(), integer(1, 1'000'000), "The maximum number of client connections."},
    {"in_flight", member<&Limits::in_flight>(), integer(1, 1'000'000), "The maximum number of concurrent requests."},
    {"min_body_rate", member<&Limits::min_body_rate>(), byte_size(0, gib, "size per second ({})"),
     "The minimum rate of a request body."},
};

/// A smaller budget leaves no room for the program itself.
constexpr std::uint64_t min_memory_budget = 64 * mib;

void check_limits(const Section& section, Diagnostics& errors, Limits& limits) {
    if (const Node* memory = section.find_valid("memory");
        memory && limits.memory > 0 && limits.memory < min_memory_budget)
        errors.add(*memory, "must be at least {}, or 0 to select it automatically", size_text(min_memory_budget));
    // An omitted `request_body` follows a smaller `spool`, down to its default in version 0.5.0.
    if (section.find("request_body") == nullptr)
        limits.request_body = std::clamp(limits.spool, 64 * mib, limits.request_body);
    if (const Node* spool = section.find_valid("spool"); spool && limits.spool < limits.request_body)
        return errors.add(*spool, "must be at least limits.request_body ({})", size_text(limits.request_body));
    limits.spool = std::max(limits.spool, limits.request_body);  // The default follows `request_body`.
}

constexpr Setting<Timeouts> timeout_settings[] = {
    {"head", member<&Timeouts::head>(), duration(1ms, 24h), "The timeout for receiving the request line and headers."},
    {"body_idle", member<&Timeouts::body_idle>(), duration(1ms, 24h),
     "The maximum time between two writes of a request or response body."},
    {"keep_alive", member<&Timeouts::keep_alive>(), duration(1ms, 24h),
     "How long an idle client connection stays open."},
    {"drain", member<&Timeouts::drain>(), duration(0s, 24h),
     described("the longest `timeouts.response` plus 5s, and at least 30s"),
     "How long active requests and upgraded connections, such as WebSockets, may continue during a graceful shutdown."},
};

constexpr Setting<Server> server_settings[] = {
    {"listeners", member<&Server::listeners, read_listeners>(), list_of(mapping_of<listener_settings>()), required,
     "The sockets that accept client connections."},
    {"threads", member<&Server::threads>(), integer(0, 1024), "The number of worker threads."},
    {"trusted_proxies", member<&Server::trusted_proxies, read_proxies, show_proxies>(),
     list_of(with_keywords(text_value(), "unix"), "list of IP addresses, networks or {}"),
     "The proxies whose forwarding headers determine the client address, scheme and host."},
    {"errors", choice<&Server::errors, core::ErrorFormat::problem, core::ErrorFormat::json>("problem json"),
     "Whether Oncegate's errors have the content type `application/problem+json` or `application/json`."},
    {"limits", section<&Server::limits, limit_settings, check_limits>(), none,
     "Limits on the size and number of requests."},
    {"timeouts", section<&Server::timeouts, timeout_settings>("{ head: 10s }"), none,
     "Timeouts for client connections and for shutdown."},
};

constexpr Setting<Log> log_settings[] = {
    {"level", choice<&Log::level>(), "The minimum severity of messages in the error log."},
    {"format", choice<&Log::format, Log::Format::json, Log::Format::text>("json text"),
     "The format of the access log and the error log."},
    {"keys", choice<&Log::keys, Log::Keys::hash, Log::Keys::plain>("hash plain"),
     "Whether the access log contains only a hash of each idempotency key, or also the key and the labels."},
    {"access", member<&Log::access>(), boolean, "Whether to write the access log."},
};

void read_collector(const Node& node, Diagnostics& errors, Tracing& tracing) {
    auto url = parse_scalar(node, errors, parse_service_url);
    if (!url) return;
    tracing.server = std::move(url->server);
    // /v1/traces is the default path in the OTLP/HTTP specification.
    tracing.target = url->target == "/" ? "/v1/traces" : std::move(url->target);
}

constexpr ValueType fraction_type{.scalar = ValueType::Scalar::fraction, .label = "number (0–1)"};
std::string show_fraction(double value) { return value == 1 ? "1.0" : fmt::to_string(value); }

constexpr Setting<Tracing> tracing_settings[] = {
    {"otlp", member<&Tracing::server, read_collector>(), text_value("HTTP or HTTPS URL"), required,
     "The collector's OTLP/HTTP endpoint; the path defaults to `/v1/traces`."},
    {"sample", member<&Tracing::sample, fraction, show_fraction>(), fraction_type,
     "The fraction of requests to trace when the client sends no `traceparent` header."},
};

}  // namespace

constinit const Table<Server> server_table = server_settings;
constinit const Table<Log> log_table = log_settings;
constinit const Table<Tracing> tracing_table = tracing_settings;

std::optional<std::string> bind_address(const Node& node, Diagnostics& errors) {
    return parse_scalar(node, errors, parse_bind) ? std::optional(node.text) : std::nullopt;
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
