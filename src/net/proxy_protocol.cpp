#include "net/proxy_protocol.hpp"

#include <arpa/inet.h>
#include <algorithm>
#include <array>
#include <string>

#include "base/cidr.hpp"
#include "base/text/ascii.hpp"

namespace oncegate::net {

Task<error_code> read_proxy_header(Stream& stream) {
    std::string bytes;
    auto header = parse_proxy_header(bytes);
    while (header.status == ProxyHeader::Status::incomplete) {
        const auto size = bytes.size();
        bytes.resize(size + header.missing);
        const asio::mutable_buffer buffer(bytes.data() + size, header.missing);
        const IoResult read = co_await stream.read_some(buffer);
        bytes.resize(size + read.bytes);
        if (read.error) co_return read.error;
        header = parse_proxy_header(bytes);
    }
    if (header.status == ProxyHeader::Status::malformed) co_return asio::error::invalid_argument;
    if (header.client) stream.set_peer_address(std::move(*header.client));
    co_return error_code();
}

namespace {

using Status = ProxyHeader::Status;

constexpr std::string_view v2_signature("\r\n\r\n\0\r\nQUIT\n", 12);
constexpr std::string_view v1_prefix = "PROXY ";
constexpr std::size_t v2_fixed_bytes = 16;
constexpr std::size_t v1_max_bytes = 107;  // Includes the CRLF.

ProxyHeader incomplete(std::size_t missing) { return {Status::incomplete, missing, std::nullopt}; }
ProxyHeader complete(std::optional<std::string> client) { return {Status::complete, 0, std::move(client)}; }
ProxyHeader malformed_header() { return {}; }

/// Returns the canonical form of an address, or nullopt if it is invalid or belongs to the other family.
std::optional<std::string> parse_line_address(std::string_view text, bool is_ipv6) {
    if (text.contains('\0') || text.contains(":") != is_ipv6) return std::nullopt;
    return base::canonical_address(text);
}

bool is_canonical_port(std::string_view text) {
    const bool leading_zero = text.size() > 1 && text.front() == '0';
    return base::parse_integer<std::uint16_t>(text) && !leading_zero;
}

/// Parses a version 1 line, excluding the "PROXY " prefix and the CRLF.
ProxyHeader parse_line(std::string_view line) {
    const auto protocol = base::take_until(line, ' ');
    if (protocol == "UNKNOWN") return complete(std::nullopt);
    if (protocol != "TCP4" && protocol != "TCP6") return malformed_header();
    auto source = parse_line_address(base::take_until(line, ' '), protocol == "TCP6");
    const auto destination = parse_line_address(base::take_until(line, ' '), protocol == "TCP6");
    const bool ports_valid = is_canonical_port(base::take_until(line, ' ')) && is_canonical_port(line);
    if (!source || !destination || !ports_valid) return malformed_header();
    return complete(std::move(source));
}

/// Returns a lower bound for the bytes needed to complete a version 1 line. A TCP line such as
/// "PROXY TCP4 1.1.1.1 1.1.1.1 1 1" has five spaces, each followed by at least one byte.
std::size_t min_missing_bytes(std::string_view line) {
    const bool ends_with_cr = line.back() == '\r';
    std::size_t missing = ends_with_cr ? 1 : 2;
    if (ends_with_cr || line.substr(v1_prefix.size(), 3) != "TCP") return missing;
    const auto spaces = static_cast<std::size_t>(std::count(line.begin(), line.end(), ' '));
    if (spaces < 5) missing += 2 * (5 - spaces);
    if (line.back() == ' ') ++missing;
    return missing;
}

ProxyHeader parse_version_1(std::string_view bytes) {
    const auto end = bytes.find('\n');
    if (end == std::string_view::npos) {
        const auto carriage_return = bytes.find('\r');
        const std::size_t missing = min_missing_bytes(bytes);
        const bool has_bare_cr = carriage_return != std::string_view::npos && carriage_return + 1 != bytes.size();
        return has_bare_cr || bytes.size() + missing > v1_max_bytes ? malformed_header() : incomplete(missing);
    }
    if (end + 1 != bytes.size() || end + 1 > v1_max_bytes || bytes[end - 1] != '\r') return malformed_header();
    return parse_line(bytes.substr(v1_prefix.size(), end - 1 - v1_prefix.size()));
}

/// Returns true if `rest` consists only of complete extensions (one type byte, two length bytes and the value).
bool is_valid_tlv_list(std::string_view rest) {
    while (!rest.empty()) {
        if (rest.size() < 3) return false;
        const std::size_t length =
            (static_cast<std::size_t>(static_cast<unsigned char>(rest[1])) << 8U) | static_cast<unsigned char>(rest[2]);
        if (length > rest.size() - 3) return false;
        rest.remove_prefix(3 + length);
    }
    return true;
}

/// Returns the canonical form of the binary address at the start of `block`. `family` is AF_INET or AF_INET6.
std::optional<std::string> source_address(int family, std::string_view block) {
    in6_addr address{};
    block.copy(reinterpret_cast<char*>(&address), sizeof address);
    std::array<char, INET6_ADDRSTRLEN> text{};
    return base::canonical_address(inet_ntop(family, &address, text.data(), text.size()));
}

/// Parses the address block that follows the fixed part of a version 2 header.
ProxyHeader parse_addresses(unsigned family, unsigned transport, std::string_view block) {
    constexpr std::array<std::size_t, 4> sizes{0, 12, 36, 216};  // unspecified, IPv4, IPv6, unix
    constexpr unsigned max_transport = 2;                        // unspecified, stream, datagram
    if (family >= sizes.size() || transport > max_transport) return malformed_header();
    if (family == 0 || transport == 0) return complete(std::nullopt);
    if (block.size() < sizes[family] || !is_valid_tlv_list(block.substr(sizes[family]))) return malformed_header();
    if (transport != 1 || family == 3) return complete(std::nullopt);
    return complete(family == 1 ? source_address(AF_INET, block) : source_address(AF_INET6, block));
}

ProxyHeader parse_version_2(std::string_view bytes) {
    const auto byte_at = [bytes](std::size_t index) -> unsigned { return static_cast<unsigned char>(bytes[index]); };
    const std::size_t size = v2_fixed_bytes + ((byte_at(14) << 8U) | byte_at(15));
    const unsigned command = byte_at(12) & 15U;
    if (byte_at(12) >> 4U != 2 || command > 1 || size > max_proxy_header_bytes || bytes.size() > size)
        return malformed_header();
    if (bytes.size() < size) return incomplete(size - bytes.size());
    if (command == 0) return complete(std::nullopt);  // The LOCAL command ignores the address block.
    return parse_addresses(byte_at(13) >> 4U, byte_at(13) & 15U, bytes.substr(v2_fixed_bytes));
}

bool matches_prefix(std::string_view bytes, std::string_view prefix) {
    const auto size = std::min(bytes.size(), prefix.size());
    return bytes.substr(0, size) == prefix.substr(0, size);
}

}  // namespace

ProxyHeader parse_proxy_header(std::string_view bytes) {
    // It is always safe to read the 12 signature bytes, because the shortest header, "PROXY UNKNOWN\r\n", has 15.
    if (matches_prefix(bytes, v2_signature)) {
        if (bytes.size() < v2_signature.size()) return incomplete(v2_signature.size() - bytes.size());
        return bytes.size() < v2_fixed_bytes ? incomplete(v2_fixed_bytes - bytes.size()) : parse_version_2(bytes);
    }
    if (!matches_prefix(bytes, v1_prefix)) return malformed_header();
    if (bytes.size() < v2_signature.size()) {
        const bool has_line_end = bytes.find_first_of("\r\n") != std::string_view::npos;
        return has_line_end ? malformed_header() : incomplete(v2_signature.size() - bytes.size());
    }
    return parse_version_1(bytes);
}

}  // namespace oncegate::net
