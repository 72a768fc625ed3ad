#pragma once
// The body of GET /v1/policies. Its format is stable, so members may be added but never renamed.

#include <string>

#include "config/config.hpp"

namespace oncegate::admin {

/// Returns the policies of the routes and the problem types as JSON, in the schema `Policies` of the OpenAPI
/// description. The result contains the routes' hosts and paths, so only an operator may receive it.
std::string policies_json(const config::Config& config);

}  // namespace oncegate::admin
