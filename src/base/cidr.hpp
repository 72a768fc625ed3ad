#pragma once
// IP addresses and CIDR ranges, as used by `trusted_proxies`.

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace oncegate::base {

/// Returns the canonical form of an IP address (RFC 5952), or nullopt if `text` is invalid. An IPv4-mapped address is
/// returned as IPv4.
std::optional<std::string> canonical_address(std::string_view text);

/// Returns true if `host` is `localhost` or a loopback address in any spelling that the resolver accepts, such as
/// `127.1` or `::ffff:127.0.0.1`. It must not have brackets or a port. An IPv6 zone is ignored.
bool is_loopback(std::string_view host);

/// An IP network. IPv4 networks are stored in IPv4-mapped IPv6 form, so one comparison works for both families.
struct Cidr {
    std::array<std::uint8_t, 16> address{};
    unsigned bits = 0;  ///< Prefix length within the 128-bit address.

    /// Parses a network ("10.0.0.0/8", "fd00::/8") or a single address. Returns nullopt if `text` is invalid.
    static std::optional<Cidr> parse(std::string_view text);

    /// Returns a copy with the host bits cleared. For example, 10.1.2.3/8 becomes 10.0.0.0/8.
    Cidr masked() const;

    /// Formats the network as "10.0.0.0/8". The prefix length is omitted for a single address.
    std::string text() const;

    /// Returns true if `address` is a valid IP address in this network. It must not have brackets or a port. An IPv6
    /// zone such as "%eth0" is ignored.
    bool contains(std::string_view address) const;

    friend bool operator==(const Cidr&, const Cidr&) = default;
};

/// Returns true if any of `networks` contains `address`.
bool contains_address(std::string_view address, const std::vector<Cidr>& networks);

}  // namespace oncegate::base
