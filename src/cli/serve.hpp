#pragma once
// Runs the server until SIGTERM or SIGINT, for `oncegate serve` and `oncegate proxy`.

#include <functional>
#include <string>

#include "server/server.hpp"

namespace oncegate::cli {

/// A configuration file, or the options of `oncegate proxy`.
struct ConfigSource {
    std::string name;  ///< The prefix for errors about the certificate and key files of the configuration.
    server::ConfigLoader load;
    std::function<std::string(const server::StartupError&)> describe_failure;
    std::string file{};                    ///< The absolute path of the configuration file, if there is one.
    std::function<void()> on_listening{};  ///< If set, it is called after binding, and before the first request.
};

/// Runs the proxy and returns the exit code: 0 after a graceful shutdown, 1 for an invalid configuration, 2 for a
/// runtime error.
int run_server(const ConfigSource& source);

/// Calls run_server() for a configuration file.
int run_serve(const std::string& config_file);

}  // namespace oncegate::cli
