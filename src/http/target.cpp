#include "http/target.hpp"

#include <boost/url/authority_view.hpp>
#include <boost/url/grammar/parse.hpp>
#include <boost/url/rfc/pct_encoded_rule.hpp>
#include <boost/url/rfc/sub_delim_chars.hpp>
#include <boost/url/rfc/unreserved_chars.hpp>

#include "base/text/ascii.hpp"

namespace oncegate::http {

namespace {

bool is_uri_host(std::string_view host) {
    namespace urls = boost::urls;
    // RFC 3986 allows "[v" or "[V" at the start of an IPvFuture address literal, but Boost.URL accepts only "[v".
    if (host.starts_with("[V")) return is_uri_host(base::to_lower(host));
    if (host.starts_with('[')) {
        // Reject an IPv6 zone ID such as "%eth0" explicitly. HTTP does not allow it, but recent Boost versions do.
        return host.ends_with(']') && !host.contains('%') && urls::parse_authority(host);
    }
    // Check the host name's characters directly, because parse_authority() in Boost 1.81 rejects valid names that start
    // with an IPv4 address, such as 10.0.0.1.example.com.
    static constexpr auto name_rule = urls::pct_encoded_rule(urls::unreserved_chars + urls::sub_delim_chars);
    return !host.empty() && urls::grammar::parse(host, name_rule);
}

/// Returns the offset of the colon before the port, or npos. Colons in a bracketed IPv6 address are skipped.
std::size_t port_colon(std::string_view authority) {
    const auto bracket = authority.rfind(']');
    return authority.find(':', bracket == std::string_view::npos ? 0 : bracket);
}

}  // namespace

bool is_unsupported_method(std::string_view method) {
    return base::iequals(method, "CONNECT") || base::iequals(method, "TRACE");
}

std::string_view find_miscased_method(std::string_view method, std::span<const std::string> known) {
    std::string_view found;
    for (const auto& name : known) {
        if (name == method) return {};
        if (base::iequals(name, method)) found = name;
    }
    return found;
}

std::optional<std::string_view> target_authority(std::string_view target) {
    for (const std::string_view scheme : {"http://", "https://"}) {
        if (!base::iequals(target.substr(0, scheme.size()), scheme)) continue;
        target.remove_prefix(scheme.size());
        return target.substr(0, target.find_first_of("/?"));
    }
    return std::nullopt;
}

std::string_view effective_host(const RequestHead& head) {
    if (!head.target.starts_with('/')) {
        if (head.method == "CONNECT") return head.target;
        if (const auto authority = target_authority(head.target)) return *authority;
    }
    return head.fields.find("Host").value_or(std::string_view());
}

TargetParts split_target(std::string_view target) {
    if (!target.starts_with('/')) {
        if (const auto authority = target_authority(target)) target = {authority->end(), target.end()};
    }
    const auto query = std::min(target.find('?'), target.size());
    return {query == 0 ? "/" : target.substr(0, query), target.substr(query)};
}

bool is_host_and_port(std::string_view text, PortRule port) {
    const auto colon = port_colon(text);
    const auto digits = colon == std::string_view::npos ? std::string_view() : text.substr(colon + 1);
    // Parse the port here, because Boost.URL 1.81 accepts some port numbers that do not fit in 16 bits.
    if (digits.empty() ? port == PortRule::required : !base::parse_integer<std::uint16_t>(digits)) return false;
    return is_uri_host(text.substr(0, colon));
}

std::string_view extract_host(std::string_view authority) {
    auto host = authority.substr(0, port_colon(authority));
    if (host.size() > 1 && host.back() == '.') host.remove_suffix(1);
    return host;
}

}  // namespace oncegate::http
