#include "admin/api/access_control.hpp"

#include <string_view>

#include "base/cidr.hpp"
#include "base/crypto/hash.hpp"
#include "base/text/ascii.hpp"
#include "http/target.hpp"

namespace oncegate::admin {

namespace {

bool has_token(const http::RequestHead& head, std::string_view token) {
    constexpr std::string_view scheme = "bearer ";
    const auto authorization = head.fields.find("Authorization").value_or("");
    return authorization.size() > scheme.size() && base::iequals(authorization.substr(0, scheme.size()), scheme) &&
           base::equal_in_constant_time(base::trim_ows(authorization.substr(scheme.size())), token);
}

/// Returns true if Host is an IP address or localhost, neither of which can be used for DNS rebinding.
bool host_is_address(const http::RequestHead& head) {
    auto host = http::extract_host(http::effective_host(head));
    // A request without Host is safe, because DNS rebinding needs a browser and browsers always send the header.
    if (host.empty() || base::iequals(host, "localhost")) return true;
    if (host.front() == '[' && host.back() == ']') host = host.substr(1, host.size() - 2);
    return base::canonical_address(host).has_value();
}

bool is_json(const http::RequestHead& head) {
    const auto type = head.fields.find("Content-Type").value_or("");
    return base::iequals(base::trim_ows(type.substr(0, type.find(';'))), "application/json");
}

/// Returns true if Origin matches the admin listener, or is absent as in requests from non-browser clients.
bool is_same_origin(const http::RequestHead& head) {
    const auto origin = head.fields.find("Origin");
    if (!origin) return true;
    const auto scheme = origin->find("://");
    return scheme != std::string_view::npos && base::iequals(origin->substr(scheme + 3), http::effective_host(head));
}

}  // namespace

bool is_read(std::string_view method) { return method == "GET" || method == "HEAD"; }

Result<void, Response> check_access(Access access, const http::RequestHead& head, const config::Admin& admin) {
    const bool needs_token = access == Access::observers || access == Access::operators;
    if (needs_token && !admin.token.empty() && !has_token(head, admin.token))
        return problem(401, "The admin token is missing or invalid. Send it as Authorization: Bearer TOKEN.",
                       {{"WWW-Authenticate", "Bearer"}});
    if (access == Access::operators && admin.token.empty() && !host_is_address(head)) {
        return problem(403,
                       "The Host header must be an IP address or localhost unless admin.token_file is set. "
                       "Use a URL such as http://127.0.0.1:PORT.");
    }
    if (is_read(head.method)) return {};
    if (!is_same_origin(head)) return problem(403, "Cross-origin requests are not allowed.");
    if (!is_json(head)) return problem(415, "The Content-Type must be application/json.");
    return {};
}

}  // namespace oncegate::admin
