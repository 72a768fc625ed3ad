#include "admin/api/access_control.hpp"

#include <openssl/crypto.h>

#include <string_view>

#include "base/cidr.hpp"
#include "base/text/ascii.hpp"
#include "http/authority.hpp"
#include "http/target.hpp"

namespace oncegate::admin {

namespace {

/// Compares in a time that does not depend on where they differ.
bool constant_time_equals(std::string_view a, std::string_view b) {
    return a.size() == b.size() && CRYPTO_memcmp(a.data(), b.data(), a.size()) == 0;
}

bool has_token(const http::RequestHead& head, std::string_view token) {
    constexpr std::string_view scheme = "bearer ";
    const auto given = head.fields.find("Authorization").value_or("");
    return given.size() > scheme.size() && base::iequals(given.substr(0, scheme.size()), scheme) &&
           constant_time_equals(base::trim_ows(given.substr(scheme.size())), token);
}

/// No page can have an address or localhost for its own host name, but for those that come from there.
bool host_is_address(const http::RequestHead& head) {
    auto host = http::host_of(http::effective_host(head));
    if (host.empty() || base::iequals(host, "localhost")) return true;  // a browser always says where it goes
    if (host.front() == '[' && host.back() == ']') host = host.substr(1, host.size() - 2);
    return base::canonical_address(host).has_value();
}

bool is_json(const http::RequestHead& head) {
    const auto type = head.fields.find("Content-Type").value_or("");
    return base::iequals(base::trim_ows(type.substr(0, type.find(';'))), "application/json");
}

/// A page of this listener itself, or no page at all.
bool is_same_origin(const http::RequestHead& head) {
    const auto origin = head.fields.find("Origin");
    if (!origin) return true;
    const auto scheme = origin->find("://");
    return scheme != std::string_view::npos && base::iequals(origin->substr(scheme + 3), http::effective_host(head));
}

}  // namespace

bool is_read(std::string_view method) { return method == "GET" || method == "HEAD"; }

Result<void, Response> check_access(Access access, const http::RequestHead& head, const config::Admin& admin) {
    const bool guarded = access == Access::observers || access == Access::operators;
    if (guarded && !admin.token.empty() && !has_token(head, admin.token))
        return problem(401, "Send the admin token as Authorization: Bearer TOKEN.", {{"WWW-Authenticate", "Bearer"}});
    if (access == Access::operators && admin.token.empty() && !host_is_address(head)) {
        return problem(403,
                       "Without admin.token_file, records are shown to requests for an address or localhost only: ask "
                       "for http://127.0.0.1:PORT, say.");
    }
    if (is_read(head.method)) return {};
    if (!is_same_origin(head)) return problem(403, "A page of another origin asked for this.");
    if (!is_json(head)) return problem(415, "Send JSON, with Content-Type: application/json.");
    return {};
}

}  // namespace oncegate::admin
