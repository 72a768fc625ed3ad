#include "config/warnings.hpp"

#include <fmt/format.h>

#include "base/text/ascii.hpp"
#include "config/load/signature.hpp"

namespace oncegate::config {

namespace {

void warn_about_scope(const Route& route, std::vector<std::string>& messages) {
    for (const auto& part : route.policy->scope) {
        if (part.kind != core::ScopePart::Kind::header) continue;
        if (base::iequals(part.name, "Authorization")) {
            messages.push_back(
                fmt::format("route '{}': the scope includes header:Authorization, so a retry with a refreshed token is "
                            "executed again; use jwt:sub, auth:NAME or caller",
                            route.name));
        } else if (base::iequals(part.name, "Cookie")) {
            messages.push_back(
                fmt::format("route '{}': the scope includes header:Cookie, so a retry is executed again if any cookie "
                            "has changed; use auth:NAME or cookie:NAME",
                            route.name));
        }
    }
}

}  // namespace

std::vector<std::string> warnings(const Config& config) {
    std::vector<std::string> messages;
    for (const auto& upstream : config.upstreams) {
        if (upstream.handoff != http::Handoff::expect) continue;
        messages.push_back(
            fmt::format("upstream '{}': with handoff: expect, a handler that acts before it reads the request body can "
                        "be executed twice; use auto unless every handler reads the body first",
                        upstream.name));
    }
    for (const auto& route : config.routes) {
        warn_about_senders(config.server, route, messages);
        if (!route.policy || route.policy->mode == core::Mode::off) continue;
        warn_about_scope(route, messages);
    }
    return messages;
}

}  // namespace oncegate::config
