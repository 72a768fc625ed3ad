#include "http/routing/client_address.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "base/text/ascii.hpp"
#include "http/field_values.hpp"
#include "http/target.hpp"

namespace oncegate::http {

namespace {

bool is_port(std::string_view text) {
    return !text.empty() && text.size() <= 5 && std::all_of(text.begin(), text.end(), base::is_digit);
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
/// Returns the element at which the search stopped.
ForwardedElement follow_forwarded(const Fields& fields, const std::vector<base::Cidr>& trusted, std::string& client) {
    const auto elements = parse_forwarded(fields);
    if (!elements || elements->empty()) return {};
    auto index = elements->size() - 1;
    while (follow_hop((*elements)[index].node, trusted, client) && index > 0) --index;
    return (*elements)[index];
}

std::string_view first_element(std::string_view list) { return base::trim_ows(list.substr(0, list.find(','))); }

bool is_any_of(std::string_view text, std::initializer_list<std::string_view> choices) {
    return std::ranges::any_of(choices, [&](std::string_view choice) { return base::iequals(text, choice); });
}

/// Consumes one element of a Forwarded header, such as `for=192.0.2.7;proto=https`, from `rest`. Returns false if the
/// element is malformed, or if its `for` or `proto` parameter is empty or repeated.
bool take_element(std::string_view& rest, ForwardedElement& element) {
    do {
        base::skip_ows(rest);
        const auto name = base::take_while(rest, base::is_tchar);
        if (name.empty()) continue;
        if (!base::consume(rest, '=')) return false;
        const auto token = base::take_while(rest, base::is_tchar);
        auto value = token.empty() ? take_quoted_string(rest) : std::string(token);
        if (!value) return false;
        base::skip_ows(rest);
        if (base::iequals(name, "host")) element.host.append(element.host.empty() ? "" : ",").append(*value);
        if (!base::iequals(name, "for") && !base::iequals(name, "proto")) continue;
        auto& member = base::iequals(name, "for") ? element.node : element.proto;
        if (!member.empty() || value->empty()) return false;
        member = std::move(*value);
    } while (base::consume(rest, ';'));
    return true;
}

/// Appends a parameter value, quoting it unless it is a token (RFC 7239, sections 4 and 6).
void append_value(std::string& text, std::string_view value) {
    if (base::is_token(value)) {
        text += value;
        return;
    }
    text += '"';
    for (const char c : value) {
        if (c == '"' || c == '\\') text += '\\';
        text += c;
    }
    text += '"';
}

}  // namespace

std::optional<std::string> parse_node_address(std::string_view node) {
    if (node.starts_with('[')) {
        const auto end = node.find(']');
        if (end == std::string_view::npos) return std::nullopt;
        const auto rest = node.substr(end + 1);
        if (!rest.empty() && (rest.front() != ':' || !is_port(rest.substr(1)))) return std::nullopt;
        node = node.substr(1, end - 1);
        if (!node.contains(':')) return std::nullopt;
    } else if (std::count(node.begin(), node.end(), ':') == 1) {
        const auto colon = node.find(':');
        if (!is_port(node.substr(colon + 1))) return std::nullopt;
        node = node.substr(0, colon);
    }
    return base::canonical_address(node);
}

std::string claimed_address(const Peer& peer, const Fields& fields) {
    if (const auto list = fields.find("X-Forwarded-For")) {
        const auto node = first_element(*list);
        return parse_node_address(node).value_or(std::string(node));
    }
    if (const auto elements = parse_forwarded(fields); elements && !elements->empty()) {
        if (auto address = parse_node_address(elements->front().node)) return std::move(*address);
    }
    return parse_node_address(fields.find("X-Real-IP").value_or("")).value_or(std::string(peer.address));
}

std::string client_address(const Peer& peer, const Fields& fields, const std::vector<base::Cidr>& trusted) {
    std::string client(peer.address);
    if (peer.trust != Peer::Trust::trusted) return client;
    if (!follow_forwarded_for(fields, trusted, client)) follow_forwarded(fields, trusted, client);
    return client;
}

bool is_scheme_field(std::string_view name) {
    return is_any_of(name, {"X-Forwarded-Proto", "X-Forwarded-Protocol", "X-Forwarded-Scheme", "X-Forwarded-Ssl"});
}

std::optional<std::string_view> reported_scheme(const FieldView& field) {
    if (!is_scheme_field(field.name)) return std::nullopt;
    // Traefik reports a WebSocket handshake as ws or wss.
    if (is_any_of(first_element(field.value), {"https", "wss", "ssl", "on"})) return "https";
    if (is_any_of(first_element(field.value), {"http", "ws", "off"})) return "http";
    return std::nullopt;
}

std::string_view client_scheme(const Peer& peer, const Fields& fields, const std::vector<base::Cidr>& trusted) {
    if (peer.scheme == "https" || peer.trust == Peer::Trust::none) return peer.scheme;
    if (const auto proto = fields.find("X-Forwarded-Proto"))
        return reported_scheme({"X-Forwarded-Proto", *proto}).value_or("http");
    for (const auto field : fields) {
        if (const auto scheme = reported_scheme(field)) return *scheme;
    }
    std::string client;
    return base::iequals(follow_forwarded(fields, trusted, client).proto, "https") ? "https" : "http";
}

std::optional<std::string_view> reported_host(std::string_view value) {
    const auto host = first_element(value);
    return is_host_and_port(host, PortRule::optional) ? std::optional(host) : std::nullopt;
}

std::string_view client_host(const Peer& peer, const RequestHead& head) {
    const auto host = reported_host(head.fields.find("X-Forwarded-Host").value_or(""));
    return host && peer.trust >= Peer::Trust::host ? *host : effective_host(head);
}

bool has_untrusted_report(const Peer& peer, const RequestHead& head) {
    if (peer.trust >= Peer::Trust::host) return false;
    const Peer trusted{peer.address, peer.scheme, Peer::Trust::host};
    return client_scheme(trusted, head.fields, {}) != client_scheme(peer, head.fields, {}) ||
           !base::iequals(client_host(trusted, head), client_host(peer, head));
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

std::optional<std::vector<ForwardedElement>> parse_forwarded(const Fields& fields) {
    constexpr std::size_t max_elements = 1'000;
    std::vector<ForwardedElement> elements;
    for (const auto field : fields) {
        if (!base::iequals(field.name, "Forwarded")) continue;
        for (auto rest = base::trim_ows(field.value); !rest.empty(); base::skip_ows(rest)) {
            if (base::consume(rest, ',')) continue;  // Empty elements are allowed (RFC 9110, section 5.6.1).
            if (elements.size() == max_elements || !take_element(rest, elements.emplace_back())) return std::nullopt;
            if (!rest.empty() && !base::consume(rest, ',')) return std::nullopt;
        }
    }
    return elements;
}

std::string forwarded_host(const Fields& fields, const std::vector<base::Cidr>& trusted) {
    std::string client;
    return std::string(reported_host(follow_forwarded(fields, trusted, client).host).value_or(""));
}

bool forwards_other_host(const Fields& fields, std::string_view host) {
    const auto elements = parse_forwarded(fields);
    if (!elements) return true;
    auto expected = std::ranges::count_if(*elements, [host](const ForwardedElement& element) {
        return !host.empty() && base::iequals(element.host, host);
    });
    const auto text = base::to_lower(fields.combined("Forwarded").value_or(""));
    for (auto at = text.find("host="); at != std::string::npos; at = text.find("host=", at + 1)) --expected;
    return expected != 0;
}

void append_forwarded(std::string& text, std::string_view address, std::string_view host, std::string_view scheme) {
    text += "for=";
    if (address.empty()) {
        text += "unknown";
    } else if (address.contains(':')) {
        text.append("\"[").append(address).append("]\"");
    } else {
        append_value(text, address);
    }
    if (!host.empty()) {
        text += ";host=";
        append_value(text, host);
    }
    text.append(";proto=").append(scheme);
}

}  // namespace oncegate::http
