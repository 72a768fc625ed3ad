#include "admin/routes.hpp"

#include <fmt/format.h>

#include <array>
#include <optional>

#include "admin/endpoints.hpp"
#include "admin/overview.hpp"
#include "base/cidr.hpp"
#include "base/crypto/hash.hpp"
#include "base/text/ascii.hpp"
#include "http/target.hpp"

namespace oncegate::admin {

namespace {

/// Tokens are compared by their digests, which have a fixed length.
std::string token_digest(std::string_view token) {
    base::Sha256 hash;
    hash.update(token);
    const auto digest = hash.finish();
    return {digest.begin(), digest.end()};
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

/// The first matching row is used, so literal paths must precede patterns that also match them.
constexpr std::array endpoints{
    Endpoint{"GET", "/healthz", Access::anyone, show_health},
    Endpoint{"GET", "/readyz", Access::anyone, show_readiness},
    Endpoint{"GET", "/metrics", Access::metrics, show_metrics},
    Endpoint{"GET", "/v1/policies", Access::read, show_policies},
    Endpoint{"GET", "/v1/reload", Access::write, show_reload, Content::confidential},
    Endpoint{"GET", "/v1/log", Access::read, show_log},
    Endpoint{"PUT", "/v1/log", Access::write, change_log},

    Endpoint{"GET", "/", Access::anyone, redirect_to_console},
    Endpoint{"GET", "/console", Access::anyone, show_console},
    Endpoint{"GET", "/console/{}", Access::anyone, show_console},
    Endpoint{"GET", "/v1/overview", Access::read, show_overview},
    Endpoint{"GET", "/v1/requests", Access::read, list_requests},
    Endpoint{"GET", "/v1/report", Access::read, show_report},

    Endpoint{"GET", "/v1/incidents", Access::read, list_incidents},
    Endpoint{"GET", "/v1/records", Access::read, list_records},
    Endpoint{"POST", "/v1/records/lookup", Access::read, look_up_record},
    Endpoint{"POST", "/v1/records/erase", Access::write, erase_scope},
    Endpoint{"GET", "/v1/records/{}", Access::read, show_record, Content::confidential},
    Endpoint{"GET", "/v1/records/{}/events", Access::read, show_events},
    Endpoint{"POST", "/v1/records/{}/release", Access::write, release_record},
    Endpoint{"POST", "/v1/records/{}/resolve", Access::write, resolve_record},
    Endpoint{"POST", "/v1/records/{}/redeliver", Access::write, redeliver_record},
};

/// Returns the segment that matches `{}`, an empty string if a literal pattern matches, or nullopt on a mismatch.
std::optional<std::string_view> match(std::string_view pattern, std::string_view path) {
    const auto brace = pattern.find("{}");
    if (brace == std::string_view::npos) return path == pattern ? std::optional(std::string_view()) : std::nullopt;
    const auto prefix = pattern.substr(0, brace);
    const auto suffix = pattern.substr(brace + 2);
    if (path.size() <= prefix.size() + suffix.size() || !path.starts_with(prefix) || !path.ends_with(suffix))
        return std::nullopt;
    const auto path_parameter = path.substr(prefix.size(), path.size() - prefix.size() - suffix.size());
    return path_parameter.contains('/') ? std::nullopt : std::optional(path_parameter);
}

Result<Operator, Response> check_token(Access access, const http::RequestHead& head, const config::Admin& admin) {
    const auto* token = find_token(head, admin);
    if (token == nullptr)
        return problem(401, "The admin token is missing or invalid. Send it as Authorization: Bearer TOKEN.",
                       {{"WWW-Authenticate", "Bearer"}});
    Operator sender{token->name, token->role};
    auto needed = config::AdminRole::write;
    if (access == Access::metrics) needed = config::AdminRole::metrics;
    if (access == Access::read) needed = config::AdminRole::read;
    if (sender.role < needed) return insufficient_role(sender, needed);
    return sender;
}

/// Applies the rules for a listener without tokens.
Result<Operator, Response> check_local_user(Access access, Content content, const http::RequestHead& head,
                                            PeerUser user) {
    if (access == Access::metrics) return Operator();
    if (user != PeerUser::privileged) {
        return problem(403, fmt::format("Only Oncegate's own user and root may use the admin API unless "
                                        "admin.token_file is set, and {}. Connect as one of these users, or set "
                                        "admin.token_file and send the token.",
                                        user == PeerUser::other ? "this connection belongs to another user"
                                                                : "the user of this connection cannot be determined"));
    }
    if (!host_is_address(head)) {
        return problem(403,
                       "The Host header must be an IP address or localhost unless admin.token_file is set. "
                       "Use a URL such as http://127.0.0.1:PORT.");
    }
    if (content == Content::confidential && head.fields.find("Oncegate-Admin") != "true") {
        return problem(403,
                       "This endpoint requires the header Oncegate-Admin: true unless admin.token_file is set. "
                       "Send the header, or use the oncegate command of the same version as this instance.");
    }
    return Operator{.role = config::AdminRole::write};
}

/// Returns the sender, or the error response if the request is not allowed. A write must be declared as JSON and must
/// not come from another origin, which prevents cross-site request forgery.
Result<Operator, Response> check_access(Access access, Content content, const http::RequestHead& head, PeerUser user,
                                        const config::Admin& admin) {
    if (access == Access::anyone) return Operator();
    auto sender =
        admin.tokens.empty() ? check_local_user(access, content, head, user) : check_token(access, head, admin);
    if (!sender || is_read(head.method)) return sender;
    if (!is_same_origin(head)) return problem(403, "Cross-origin requests are not allowed.");
    if (!is_json(head)) return problem(415, "The Content-Type must be application/json.");
    return sender;
}

}  // namespace

const config::AdminToken* find_token(const http::RequestHead& head, const config::Admin& admin) {
    constexpr std::string_view scheme = "bearer ";
    const auto authorization = head.fields.find("Authorization").value_or("");
    if (!base::iequals(authorization.substr(0, scheme.size()), scheme)) return nullptr;
    const auto sent = base::trim_ows(authorization.substr(scheme.size()));
    if (sent.empty()) return nullptr;  // A disabled token is empty too.
    const auto digest = token_digest(sent);
    const config::AdminToken* found = nullptr;
    for (const auto& token : admin.tokens) {
        if (base::equal_in_constant_time(digest, token_digest(token.secret))) found = &token;
    }
    return found;
}

Result<RouteMatch, Response> route_request(const http::RequestHead& head, PeerUser user, const config::Admin& admin) {
    const auto path = http::split_target(head.target).path;
    const std::string_view method = head.method == "HEAD" ? "GET" : std::string_view(head.method);
    std::string allowed;
    Access access = Access::metrics;
    for (const auto& endpoint : endpoints) {
        const auto path_parameter = match(endpoint.path, path);
        if (!path_parameter) continue;
        if (endpoint.method != method) {
            allowed.append(allowed.empty() ? "" : ", ").append(endpoint.method);
            access = endpoint.access;
            continue;
        }
        const auto sender = check_access(endpoint.access, endpoint.content, head, user, admin);
        if (!sender) return sender.error();
        return RouteMatch{&endpoint, *path_parameter, *sender};
    }
    // Check access first, so that 404 and 405 responses do not reveal the endpoints to unauthorized clients.
    http::RequestHead get_request = head;
    get_request.method = "GET";
    if (const auto checked = check_access(access, Content::ordinary, get_request, user, admin); !checked)
        return checked.error();
    if (!allowed.empty())
        return problem(405, fmt::format("This endpoint only supports {}.", allowed), {{"Allow", allowed}});
    return problem(404, "The endpoint does not exist. See deploy/docs/reference/admin-api.md.");
}

}  // namespace oncegate::admin
