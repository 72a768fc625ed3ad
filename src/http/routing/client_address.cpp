#include "http/routing/client_address.hpp"

#include <algorithm>

#include <fmt/format.h>
#include <fmt/ranges.h>
#include "base/text/ascii.hpp"
#include "http/routing/forwarded.hpp"

namespace oncegate::http {

namespace {

bool is_port(std::string_view text) {
    return !text.empty() && text.size() <= 5 && std::all_of(text.begin(), text.end(), base::is_digit);
}

/// Returns the canonical IP address in `node`, which is one entry of X-Forwarded-For or a `for` value of Forwarded,
/// such as `192.0.2.7:80` or `2001:db8::1`. Returns nullopt for a host name, `unknown` or an obfuscated identifier such
/// as `_hidden`.
std::optional<std::string> parse_node_address(std::string_view node) {
    if (node.starts_with('[')) {
        const auto end = node.find(']');
        if (end == std::string_view::npos) return std::nullopt;
        const auto rest = node.substr(end + 1);
        if (!rest.empty() && (rest.front() != ':' || !is_port(rest.substr(1)))) return std::nullopt;
        node = node.substr(1, end - 1);
        if (node.find(':') == std::string_view::npos) return std::nullopt;
    } else if (std::count(node.begin(), node.end(), ':') == 1) {
        const auto colon = node.find(':');
        if (!is_port(node.substr(colon + 1))) return std::nullopt;
        node = node.substr(0, colon);
    }
    return base::canonical_address(node);
}

/// Sets `client` to the IP address in `node`, one entry of a forwarding header, if the entry is an address. Returns
/// true if the address belongs to a trusted proxy, in which case the caller continues with the preceding entry.
bool follow_hop(std::string_view node, const std::vector<base::Cidr>& trusted, std::string& client) {
    auto address = parse_node_address(node);
    if (!address) return false;
    client = std::move(*address);
    return base::contains_address(client, trusted);
}

/// Reads X-Forwarded-For from right to left, skipping trusted proxies, and sets `client` to the last address read.
/// Returns false if the header is absent or empty.
bool follow_forwarded_for(const Fields& fields, const std::vector<base::Cidr>& trusted, std::string& client) {
    bool found = false;
    for (auto line = fields.size(); line-- > 0;) {
        if (!base::iequals(fields[line].name, "X-Forwarded-For")) continue;
        for (auto rest = fields[line].value; !rest.empty();) {
            const auto comma = rest.rfind(',');
            const auto node = base::trim_ows(comma == std::string_view::npos ? rest : rest.substr(comma + 1));
            rest = rest.substr(0, comma == std::string_view::npos ? 0 : comma);
            if (node.empty()) continue;
            if (!follow_hop(node, trusted, client)) return true;
            found = true;
        }
    }
    return found;
}

/// Reads the Forwarded header from right to left, skipping trusted proxies, and sets `client` to the last address read.
/// Returns the `proto` parameter (the URL scheme) of the element at which the search stopped.
std::string follow_forwarded(const Fields& fields, const std::vector<base::Cidr>& trusted, std::string& client) {
    const auto elements = parse_forwarded(fields);
    if (!elements || elements->empty()) return {};
    auto index = elements->size() - 1;
    while (follow_hop((*elements)[index].node, trusted, client) && index > 0) --index;
    return (*elements)[index].proto;
}

}  // namespace

std::string client_address(const Peer& peer, const Fields& fields, const std::vector<base::Cidr>& trusted) {
    std::string client(peer.address);
    if (peer.trust == Peer::Trust::none) return client;
    if (!follow_forwarded_for(fields, trusted, client)) follow_forwarded(fields, trusted, client);
    return client;
}

std::string_view client_scheme(const Peer& peer, const Fields& fields, const std::vector<base::Cidr>& trusted) {
    if (peer.scheme == "https" || peer.trust == Peer::Trust::none) return peer.scheme;
    const auto is_https = [](std::string_view scheme) { return base::iequals(scheme, "https"); };
    if (const auto proto = fields.find("X-Forwarded-Proto")) {
        return is_https(base::trim_ows(proto->substr(0, proto->find(',')))) ? "https" : "http";
    }
    std::string client;
    return is_https(follow_forwarded(fields, trusted, client)) ? "https" : "http";
}

std::string certificate_identity(std::string_view subject, const std::vector<std::string>& names,
                                 std::string_view fingerprint) {
    std::vector<std::string_view> selected(names.begin(), names.end());
    std::erase_if(selected, [](std::string_view name) { return !name.starts_with("uri:"); });
    if (selected.empty() && !subject.empty()) return fmt::format("subject:{}", subject);
    if (names.empty()) return fmt::format("sha256:{}", fingerprint);
    if (selected.empty()) selected.assign(names.begin(), names.end());
    std::ranges::sort(selected);
    return fmt::format("{}", fmt::join(selected, ", "));
}

}  // namespace oncegate::http
