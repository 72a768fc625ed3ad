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

/// Returns the number of worker threads for a process that can use `cpus` CPUs. Each worker needs its own PostgreSQL
/// connection, so `threads: 0` starts no more workers than `store.connections` allows.
std::size_t worker_threads(const Config& config, std::size_t cpus);

}  // namespace oncegate::config
