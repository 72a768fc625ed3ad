#pragma once
// `oncegate init`: writes a new configuration file, optionally derived from an OpenAPI document.

namespace CLI {  // NOLINT(readability-identifier-naming): defined by CLI11
class App;
}

namespace oncegate::cli {

/// Adds the `init` subcommand to `program`. It runs inside program.parse(), so `exit_code` must stay valid until that
/// call returns. `exit_code` is set to 1 if an input is invalid or the file exists, or 2 if it cannot be written.
void add_init_command(CLI::App& program, int& exit_code);

}  // namespace oncegate::cli
