#pragma once
// `oncegate keys`: what an operator does with records, through the admin listener of a running program.

#include "cli/keys_options.hpp"

namespace oncegate::cli {

/// Returns the exit code: 1 where the listener refuses what is asked for, 2 where nobody answers or the store is away.
int run_keys(const KeysOptions& options);

}  // namespace oncegate::cli
