#pragma once
// Runs the `--count-command` of `oncegate verify`.

#include <chrono>
#include <cstdint>
#include <string>

#include "base/result.hpp"

namespace oncegate::cli::verify {

/// Runs a shell command, and returns the integer that it prints. The shell is killed after `timeout`, and so are its
/// child processes unless standard input is a terminal. An error is a sentence that does not quote the output.
Result<std::int64_t, Error> run_count_command(std::string command, std::chrono::milliseconds timeout);

}  // namespace oncegate::cli::verify
