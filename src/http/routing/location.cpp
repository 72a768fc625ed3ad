#include "http/routing/location.hpp"

#include <algorithm>

#include <boost/url/parse.hpp>
#include <boost/url/url_view.hpp>
#include "base/text/ascii.hpp"
#include "http/routing/variants.hpp"
#include "http/target.hpp"

namespace oncegate::http {

namespace {

namespace urls = boost::urls;

std::string strip_default_port(std::string authority, std::string_view default_port) {
    if (authority.ends_with(default_port)) authority.resize(authority.size() - default_port.size());
    return base::to_lower(authority);
}

bool is_local(std::string_view authority, std::string_view scheme, const std::vector<std::string>& authorities) {
    const std::string_view default_port = base::iequals(scheme, "https") ? ":443" : ":80";
    const auto normalized = strip_default_port(std::string(authority), default_port);
    return std::any_of(authorities.begin(), authorities.end(), [&](const std::string& candidate) {
        return strip_default_port(candidate, default_port) == normalized;
    });
}

std::string_view strip_query(std::string_view target) { return target.substr(0, target.find('?')); }

enum class Authority : std::uint8_t { none, present };

/// Resolves `path`, which may be relative, against the path `base` (RFC 3986, sections 5.2.2 and 5.2.3).
std::string resolve_path(std::string_view path, Authority authority, std::string_view base) {
    if (path.empty()) return authority == Authority::present ? "/" : std::string(base);
    if (path.front() == '/') return resolve_dot_segments(path);
    return resolve_dot_segments(std::string(base.substr(0, base.rfind('/') + 1)).append(path));
}

}  // namespace

std::optional<std::string> local_target(std::string_view location, std::string_view base_target,
                                        const std::vector<std::string>& authorities) {
    const auto reference = urls::parse_uri_reference(location);
    if (!reference) return std::nullopt;
    if (reference->has_scheme() && !base::iequals(reference->scheme(), "http") &&
        !base::iequals(reference->scheme(), "https")) {
        return std::nullopt;
    }
    if (reference->has_scheme() && !reference->has_authority()) return std::nullopt;
    if (reference->has_userinfo()) return std::nullopt;
    if (reference->has_authority() &&
        !is_local(std::string(reference->encoded_authority()), std::string(reference->scheme()), authorities)) {
        return std::nullopt;
    }
    std::string target =
        resolve_path(std::string_view(reference->encoded_path().data(), reference->encoded_path().size()),
                     reference->has_authority() ? Authority::present : Authority::none, strip_query(base_target));
    if (reference->has_query()) {
        target.append("?").append(std::string(reference->encoded_query()));
    } else if (reference->encoded_path().empty() && !reference->has_authority()) {
        target.append(base_target.substr(strip_query(base_target).size()));  // Inherit the query of the base target.
    }
    return target;
}

std::optional<std::string> https_location(const RequestHead& head, std::uint16_t port) {
    const auto authority = effective_host(head);
    const auto [path, query] = split_target(head.target);
    if (!is_host_and_port(authority, PortRule::optional) || !path.starts_with('/')) return std::nullopt;
    auto url = std::string("https://").append(extract_host(authority));
    if (port != 443) url.append(":").append(std::to_string(port));
    return url.append(path).append(query);
}

}  // namespace oncegate::http
