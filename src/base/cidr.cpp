#include "base/cidr.hpp"

#include <arpa/inet.h>

#include <fmt/format.h>
#include <algorithm>
#include <bit>
#include <string>
#include <utility>
#include "base/text/ascii.hpp"

namespace oncegate::base {

namespace {

using Bytes = std::array<std::uint8_t, 16>;

constexpr unsigned mapped_prefix_bits = 96;

struct ParsedAddress {
    Bytes bytes{};
    bool v4 = false;
};

std::optional<ParsedAddress> parse_address(std::string_view text) {
    std::array<char, INET6_ADDRSTRLEN> terminated{};
    if (text.size() >= terminated.size()) return std::nullopt;
    text.copy(terminated.data(), text.size());
    ParsedAddress parsed;
    if (inet_pton(AF_INET6, terminated.data(), parsed.bytes.data()) == 1) return parsed;
    std::array<std::uint8_t, 4> octets{};
    if (inet_pton(AF_INET, terminated.data(), octets.data()) != 1) return std::nullopt;
    parsed.v4 = true;
    parsed.bytes = {0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, octets[0], octets[1], octets[2], octets[3]};
    return parsed;
}

/// Returns true for an IPv4-mapped IPv6 address (RFC 4291, section 2.5.5.2).
bool is_mapped(const Bytes& bytes) {
    return std::all_of(bytes.begin(), bytes.begin() + 10, [](std::uint8_t byte) { return byte == 0; }) &&
           bytes[10] == 0xff && bytes[11] == 0xff;
}

std::string format_address(const Bytes& bytes) {
    std::array<char, INET6_ADDRSTRLEN> text{};
    const bool v4 = is_mapped(bytes);
    inet_ntop(v4 ? AF_INET : AF_INET6, v4 ? bytes.data() + 12 : bytes.data(), text.data(), text.size());
    return text.data();
}

}  // namespace

std::optional<std::string> canonical_address(std::string_view text) {
    const auto parsed = parse_address(text);
    if (!parsed) return std::nullopt;
    return format_address(parsed->bytes);
}

bool is_loopback(std::string_view host) {
    if (host == "127.0.0.1") return true;  // A sidecar asks this for every request.
    if (in_addr address{}; inet_aton(std::string(host).c_str(), &address) != 0)
        return ntohl(address.s_addr) >> 24 == IN_LOOPBACKNET;
    static const std::array networks{*Cidr::parse("::ffff:127.0.0.0/104"), *Cidr::parse("::1")};
    return iequals(host, "localhost") || networks[0].contains(host) || networks[1].contains(host);
}

std::optional<Cidr> Cidr::parse(std::string_view text) {
    const auto slash = text.find('/');
    const auto parsed = parse_address(text.substr(0, slash));
    if (!parsed) return std::nullopt;
    const unsigned max_bits = parsed->v4 ? 32 : 128;
    unsigned bits = max_bits;
    if (slash != std::string_view::npos) {
        const auto digits = text.substr(slash + 1);
        if (digits.size() > 1 && digits.front() == '0') return std::nullopt;
        const auto length = parse_integer<unsigned>(digits);
        if (!length || *length > max_bits) return std::nullopt;
        bits = *length;
    }
    return Cidr{parsed->bytes, bits + (parsed->v4 ? mapped_prefix_bits : 0)};
}

Cidr Cidr::masked() const {
    Cidr network = *this;
    for (std::size_t i = 0; i < network.address.size(); ++i) {
        const unsigned prefix_bits = std::min(8U, bits > i * 8 ? bits - static_cast<unsigned>(i) * 8 : 0U);
        network.address[i] = static_cast<std::uint8_t>(network.address[i] & (0xff00U >> prefix_bits));
    }
    return network;
}

std::string Cidr::text() const {
    const bool v4 = is_mapped(address) && bits >= mapped_prefix_bits;
    auto out = format_address(address);
    const unsigned prefix_length = v4 ? bits - mapped_prefix_bits : bits;
    if (prefix_length == (v4 ? 32 : 128)) return out;
    return fmt::format("{}/{}", out, prefix_length);
}

bool Cidr::contains(std::string_view text) const {
    const auto parsed = parse_address(text.substr(0, text.find('%')));
    if (!parsed) return false;
    const auto [own, other] = std::ranges::mismatch(address, parsed->bytes);
    if (own == address.end()) return true;
    const auto equal_bits = (own - address.begin()) * 8 + std::countl_zero(static_cast<std::uint8_t>(*own ^ *other));
    return std::cmp_greater_equal(equal_bits, bits);
}

bool contains_address(std::string_view address, const std::vector<Cidr>& networks) {
    return std::any_of(networks.begin(), networks.end(),
                       [address](const Cidr& network) { return network.contains(address); });
}

}  // namespace oncegate::base
