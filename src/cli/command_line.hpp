#pragma once
// The command-line parser.

namespace oncegate::cli {

/// Parses the arguments, runs the selected command and returns its ExitCode.
int run(int argc, char** argv);

}  // namespace oncegate::cli
