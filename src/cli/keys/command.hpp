#pragma once
// `oncegate keys`: inspects and changes records through the admin API of a running instance.

namespace CLI {  // NOLINT(readability-identifier-naming): defined by CLI11
class App;
}

namespace oncegate::cli {

/// Adds the `keys` subcommand to `program`. If the user invokes it, it runs inside program.parse(), so `exit_code` must
/// stay valid until that call returns. On failure, `exit_code` is set to 1 if the admin API rejects a request, or 2
/// if the admin listener or the store is unavailable.
void add_keys_command(CLI::App& program, int& exit_code);

}  // namespace oncegate::cli
