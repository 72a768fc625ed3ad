// Binds that cannot stand beside each other: the system would refuse the second at start, and say only that an address
// is in use.

#include <fstream>
#include <iterator>

#include "config/addresses.hpp"
#include "config/load/sections.hpp"
#include "config/yaml/readers.hpp"

namespace oncegate::config {

namespace {

/// The binds of the listeners that are written right.
std::vector<const Node*> listener_binds(const Node& root) {
    std::vector<const Node*> binds;
    const Node* server = root.find("server");
    const Node* listeners = server == nullptr ? nullptr : server->find("listeners");
    if (listeners == nullptr) return binds;
    for (const auto& item : listeners->items) {
        const Node* bind = item.find("bind");
        if (bind != nullptr && bind->kind == Node::Kind::scalar && reach_of_bind(bind->text)) binds.push_back(bind);
    }
    return binds;
}

void check_pair(const Node& first, const Node& second, Problems& problems) {
    if (!binds_overlap(first.text, second.text)) return;
    if (first.text == second.text) {
        return problems.add(second, "another listener is bound to " + second.text + " already");
    }
    problems.add(second, second.text + " and " + first.text + " of line " + std::to_string(first.place.line) +
                             " overlap; only one of them can be bound");
}

void check_admin(const Node& listener, const Node* written, const std::string& admin, Problems& problems) {
    if (!binds_overlap(listener.text, admin)) return;
    const bool equal = listener.text == admin;
    if (written == nullptr) {
        const std::string what = equal ? "is the default of admin.bind too" : "overlaps the default of admin.bind, ";
        return problems.add(listener, listener.text + " " + what + (equal ? "" : admin) + "; write admin.bind");
    }
    const std::string line = " of line " + std::to_string(listener.place.line);
    if (equal) return problems.add(*written, admin + " is a listener's address too, that" + line);
    problems.add(*written,
                 admin + " and the listener " + listener.text + line + " overlap; only one of them can be bound");
}

}  // namespace

void check_binds(const Node& root, const Admin& admin, Problems& problems) {
    const auto binds = listener_binds(root);
    const Node* block = root.find("admin");
    const Node* written = block == nullptr ? nullptr : block->find("bind");
    for (std::size_t i = 0; i < binds.size(); ++i) {
        for (std::size_t j = 0; j < i; ++j) check_pair(*binds[j], *binds[i], problems);
        check_admin(*binds[i], written, admin.bind, problems);
    }
}

namespace {

using std::chrono::hours;

constexpr Duration any_timeout{milliseconds(1), hours(24)};
constexpr std::uint64_t kib = 1024;
constexpr std::uint64_t tib = kib * kib * kib * kib;

std::optional<std::string> bind(const Node& node, Problems& problems) {
    auto written = text(node, problems);
    if (!written || reach_of_bind(*written)) return written;
    if (is_named_bind(*written)) {
        problems.add(node, "'" + *written + "' names a host; a bind needs an IP address, such as 127.0.0.1:8080");
        return std::nullopt;
    }
    if (written->starts_with("unix:")) {
        problems.add(node, "'" + *written + "': listeners on sockets are not supported yet; write ADDRESS:PORT");
        return std::nullopt;
    }
    if (has_wrong_port(*written)) {
        problems.add(node, "'" + *written + "': the port must be from 0 to 65535");
        return std::nullopt;
    }
    problems.add(node, "'" + *written + "' is not ADDRESS:PORT, such as 0.0.0.0:8080 or \"[::1]:8080\"");
    return std::nullopt;
}

void load_listener(const Node& node, Server& server, Problems& problems) {
    Section section(node, problems);
    Listener listener;
    if (const Node* address = section.need("bind")) {
        if (auto written = bind(*address, problems)) listener.bind = std::move(*written);
    }
    if (const Node* tls = section.take("tls")) load_listener_tls(*tls, listener, problems);
    section.read("proxy_protocol", listener.proxy_protocol, flag);
    section.finish();
    server.listeners.push_back(std::move(listener));
}

void load_trusted_proxies(const Node& node, std::vector<base::Cidr>& networks, Problems& problems) {
    for (const Node* item : items_of(node, problems)) {
        const auto written = text(*item, problems);
        if (!written) continue;
        const auto network = base::Cidr::parse(*written);
        if (!network) {
            problems.add(*item, "'" + *written + "' is not an address or a network such as 10.0.0.0/8");
        } else if (network->masked() != *network) {
            problems.add(*item, "'" + *written + "' is an address within a network; write " + network->masked().text() +
                                    " for the network, or the address alone");
        } else {
            networks.push_back(*network);
        }
    }
}

void load_limits(const Node& node, Limits& limits, Problems& problems) {
    Section section(node, problems);
    section.read("request_head", limits.request_head, Size{kib, 16 * kib * kib});
    section.read("request_body", limits.request_body, Size{0, tib});
    section.read("memory_body", limits.memory_body, Size{kib, kib * kib * kib});
    section.read("connections", limits.connections, Integer{1, 1'000'000});
    section.read("in_flight", limits.in_flight, Integer{1, 1'000'000});
    section.finish();
}

void load_timeouts(const Node& node, Timeouts& timeouts, Problems& problems) {
    Section section(node, problems);
    section.read("head", timeouts.head, any_timeout);
    section.read("body_idle", timeouts.body_idle, any_timeout);
    section.read("keep_alive", timeouts.keep_alive, any_timeout);
    section.read("write_idle", timeouts.write_idle, any_timeout);
    section.read("drain", timeouts.drain, Duration{milliseconds(0), hours(24)});
    section.finish();
}

}  // namespace

void load_server(const Node& node, Server& server, Problems& problems) {
    Section section(node, problems);
    if (const Node* listeners = section.need("listeners")) {
        for (const Node* item : items_of(*listeners, problems)) load_listener(*item, server, problems);
        if (listeners->kind == Node::Kind::list && listeners->items.empty()) {
            problems.add(*listeners, "must name at least one listener, such as - bind: 127.0.0.1:8080");
        }
    }
    section.read("threads", server.threads, Integer{0, 1024});
    if (const Node* proxies = section.take("trusted_proxies"))
        load_trusted_proxies(*proxies, server.trusted_proxies, problems);
    if (const Node* limits = section.take("limits")) load_limits(*limits, server.limits, problems);
    if (const Node* timeouts = section.take("timeouts")) load_timeouts(*timeouts, server.timeouts, problems);
    section.finish();
}

std::optional<std::string> read_secret(const Node& node, Problems& problems) {
    const auto path = name(node, problems);
    if (!path) return std::nullopt;
    if (const auto reason = why_unreadable(*path); !reason.empty()) {
        problems.add(node, "the file '" + *path + "' cannot be read: " + reason);
        return std::nullopt;
    }
    std::ifstream file(*path, std::ios::binary);
    std::string secret{std::istreambuf_iterator<char>(file), std::istreambuf_iterator<char>()};
    while (!secret.empty() && (secret.back() == '\n' || secret.back() == '\r')) secret.pop_back();
    if (!secret.empty()) return secret;
    problems.add(node, "the file '" + *path + "' is empty");
    return std::nullopt;
}

void load_admin(const Node& node, Admin& admin, Problems& problems) {
    Section section(node, problems);
    const Node* address = section.take("bind");
    if (address != nullptr) admin.bind = bind(*address, problems).value_or(admin.bind);
    const Node* token_file = section.take_or_blank("token_file");
    if (token_file != nullptr) admin.token = read_secret(*token_file, problems).value_or("");
    if (token_file == nullptr && reach_of_bind(admin.bind) == Reach::wider) {
        problems.add(*address, admin.bind + " can be reached from other machines; that needs admin.token_file");
    }
    section.finish();
}

void load_log(const Node& node, Log& log, Problems& problems) {
    static const Choice<Log::Level> levels{{{"debug", Log::Level::debug},
                                            {"info", Log::Level::info},
                                            {"warning", Log::Level::warning},
                                            {"error", Log::Level::error}}};
    static const Choice<Log::Format> formats{{{"json", Log::Format::json}, {"text", Log::Format::text}}};
    static const Choice<Log::Keys> keys{{{"hash", Log::Keys::hash}, {"plain", Log::Keys::plain}}};
    Section section(node, problems);
    section.read("level", log.level, levels);
    section.read("format", log.format, formats);
    section.read("keys", log.keys, keys);
    section.read_or_blank("hash_key_file", log.hash_key, read_secret);
    section.read_or_blank("file", log.file, name);
    section.read_or_blank("slow", log.slow, any_timeout);
    section.finish();
}

/// A collector takes spans at /v1/traces where it is not told otherwise (OTLP/HTTP).
void load_tracing(const Node& node, std::optional<Tracing>& tracing, Problems& problems) {
    Tracing& wanted = tracing.emplace();
    Section section(node, problems);
    if (const Node* collector = section.need("otlp")) {
        if (auto url = service_url(*collector, problems)) {
            wanted.server = std::move(url->server);
            wanted.target = url->target == "/" ? "/v1/traces" : std::move(url->target);
        }
    }
    section.read("sample", wanted.sample, share);
    section.finish();
}

}  // namespace oncegate::config
