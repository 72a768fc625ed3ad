#pragma once
// Loads the process-wide sections: `server`, `admin`, `log` and `tracing`.

#include "config/config.hpp"
#include "config/yaml/diagnostics.hpp"

namespace oncegate::config {

void load_server(const Node& node, Server& server, Diagnostics& errors);
void load_admin(const Node& node, Admin& admin, Diagnostics& errors);
void load_log(const Node& node, Log& log, Diagnostics& errors);
void load_tracing(const Node& node, Tracing& tracing, Diagnostics& errors);

/// Reports listeners, including the admin listener, whose addresses overlap. `root` is the whole document.
void check_binds(const Node& root, const Admin& admin, Diagnostics& errors);

}  // namespace oncegate::config
