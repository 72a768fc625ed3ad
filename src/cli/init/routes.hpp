#pragma once
// Chooses the routes for the operations of an API.

#include "cli/init/openapi.hpp"

namespace oncegate::cli::init {

struct PlannedRoute {
    std::vector<std::string> methods;
    std::string path;  ///< A valid path pattern in visible ASCII that does not contain `${`.
    Key key;
};

/// Returns the protected routes in matching order, and adds omissions to `api.not_derived`.
///
/// The last route matches every path with an optional key, so that undocumented paths are also protected. A key is
/// required only on a route that matches exactly the operations that require it.
std::vector<PlannedRoute> plan_routes(Api& api);

}  // namespace oncegate::cli::init
