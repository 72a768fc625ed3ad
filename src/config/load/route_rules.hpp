#pragma once
// The rules that the loader needs from the routing layer. The loader applies them while it reads the routes, because an
// error needs a source location and suppresses the errors that would only be its consequences.

#include <optional>
#include <string>

#include "config/config.hpp"

namespace oncegate::config {

/// The functions of these names in routing/shared_scope and routing/relations. As references, none can be omitted.
struct RouteRules {
    std::optional<std::string> (&default_scope_error)(const Route& route);
    std::optional<std::string> (&shared_scope_error)(const Route& earlier, const Route& route);
    bool (&share_a_server)(const Config& config, const Route& a, const Route& b);
};

}  // namespace oncegate::config
