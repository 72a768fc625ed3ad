#pragma once
// `oncegate serve`: loads the configuration, opens the store and runs the server until SIGTERM or SIGINT.

#include <string>

namespace oncegate::cli {

/// Runs the proxy and returns the exit code: 0 after a graceful shutdown, 1 for an invalid configuration, 2 for a
/// runtime error.
int run_serve(const std::string& config_file);

}  // namespace oncegate::cli
