#pragma once
// `oncegate proxy`: protects one service without a configuration file. The command builds a configuration from its
// options and runs the same server as `oncegate serve`.

#include <CLI/CLI.hpp>

namespace oncegate::cli {

/// Adds the command to `program`. If it is selected, it runs during parsing and sets `exit_code`.
void add_proxy_command(CLI::App& program, int& exit_code);

}  // namespace oncegate::cli
