#pragma once
// Loads the `upstreams` section, which defines named groups of servers.

#include "config/config.hpp"
#include "config/yaml/diagnostics.hpp"

namespace oncegate::config {

void load_upstreams(const Node& node, std::vector<Upstream>& upstreams, Diagnostics& errors);

}  // namespace oncegate::config
