#pragma once
// The exit codes of all commands.

namespace oncegate::cli {

enum ExitCode : int { exit_ok = 0, exit_bad_input = 1, exit_runtime_error = 2 };

}  // namespace oncegate::cli
