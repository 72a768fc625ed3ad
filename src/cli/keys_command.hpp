#pragma once
// `oncegate keys`: inspects and changes records through the admin API of a running instance.

namespace CLI {  // NOLINT(readability-identifier-naming): defined by CLI11
class App;
}

namespace oncegate::cli {

/// Adds the command to `program`. If it is selected, parsing runs it and sets `exit_code`: 1 if the admin API rejects
/// the request, 2 if the listener or the store is unavailable. `exit_code` must outlive the parsing.
void add_keys_command(CLI::App& program, int& exit_code);

}  // namespace oncegate::cli
