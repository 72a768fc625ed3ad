#pragma once
// `oncegate keys`: what an operator does with records, through the admin listener of a running program.

namespace CLI {  // NOLINT(readability-identifier-naming): the library's own name
class App;
}

namespace oncegate::cli {

/// Adds the command to `program`. If it is selected, parsing runs it and sets `exit_code`: 1 if the admin API rejects
/// the request, 2 if the listener or the store is unavailable. `exit_code` must outlive the parsing.
void add_keys_command(CLI::App& program, int& exit_code);

}  // namespace oncegate::cli
