#include "admin/routes.hpp"

#include <array>
#include <optional>

#include <fmt/format.h>
#include "admin/console.hpp"
#include "admin/log_level.hpp"
#include "admin/overview.hpp"
#include "admin/records/attempts.hpp"
#include "admin/records/erase.hpp"
#include "admin/records/list.hpp"
#include "admin/records/update.hpp"
#include "admin/status.hpp"
#include "http/target.hpp"

namespace oncegate::admin {

namespace {

/// The first matching row is used, so literal paths must precede patterns that also match them.
constexpr std::array endpoints{
    Endpoint{"GET", "/healthz", Access::anyone, show_health},
    Endpoint{"GET", "/readyz", Access::anyone, show_readiness},
    Endpoint{"GET", "/metrics", Access::observers, show_metrics},
    Endpoint{"GET", "/v1/policies", Access::observers, show_policies},
    Endpoint{"GET", "/v1/log", Access::operators, show_log},
    Endpoint{"PUT", "/v1/log", Access::operators, change_log},

    Endpoint{"GET", "/", Access::anyone, redirect_to_console},
    Endpoint{"GET", "/console", Access::anyone, show_console},
    Endpoint{"GET", "/console/{}", Access::anyone, show_console},
    Endpoint{"GET", "/v1/overview", Access::operators, show_overview},

    Endpoint{"GET", "/v1/records", Access::operators, list_records},
    Endpoint{"POST", "/v1/records/lookup", Access::operators, look_up_record},
    Endpoint{"POST", "/v1/records/erase", Access::operators, erase_scope},
    Endpoint{"GET", "/v1/records/{}", Access::operators, show_record},
    Endpoint{"GET", "/v1/records/{}/events", Access::operators, show_events},
    Endpoint{"POST", "/v1/records/{}/release", Access::operators, release_record},
    Endpoint{"POST", "/v1/records/{}/resolve", Access::operators, resolve_record},
    Endpoint{"POST", "/v1/records/{}/redeliver", Access::operators, redeliver_record},

    Endpoint{"GET", "/v1/attempts/{}", Access::attempts, show_attempt},
    Endpoint{"PUT", "/v1/attempts/{}/response", Access::attempts, put_response},
    Endpoint{"PUT", "/v1/attempts/{}/checkpoint", Access::attempts, put_checkpoint},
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
    return path_parameter.find('/') == std::string_view::npos ? std::optional(path_parameter) : std::nullopt;
}

}  // namespace

Result<RouteMatch, Response> route_request(const http::RequestHead& head, const config::Admin& admin) {
    const auto path = http::split_target(head.target).path;
    const std::string_view method = head.method == "HEAD" ? "GET" : std::string_view(head.method);
    std::string allowed;
    Access access = Access::observers;
    for (const auto& endpoint : endpoints) {
        const auto path_parameter = match(endpoint.path, path);
        if (!path_parameter) continue;
        if (endpoint.method != method) {
            allowed.append(allowed.empty() ? "" : ", ").append(endpoint.method);
            access = endpoint.access;
            continue;
        }
        if (const auto checked = check_access(endpoint.access, head, admin); !checked) return checked.error();
        return RouteMatch{&endpoint, *path_parameter};
    }
    // Check access first, so that 404 and 405 responses do not reveal the endpoints to unauthorized clients.
    http::RequestHead get_request = head;
    get_request.method = "GET";
    if (const auto checked = check_access(access, get_request, admin); !checked) return checked.error();
    if (!allowed.empty())
        return problem(405, fmt::format("This endpoint only supports {}.", allowed), {{"Allow", allowed}});
    return problem(404, "The endpoint does not exist. See deploy/docs/reference/admin-api.md.");
}

}  // namespace oncegate::admin
