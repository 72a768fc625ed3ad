#pragma once
// Runs `oncegate proxy`: prepares its store, and starts the same server as `oncegate serve`.

#include <string>

#include "cli/proxy/options.hpp"

namespace oncegate::cli {

/// Serves until the process is stopped, or prints the configuration. Returns an ExitCode. `command_line` is the command
/// that an error message may suggest to run again.
int run_proxy(const ProxyOptions& options, const std::string& command_line);

}  // namespace oncegate::cli
