#pragma once
// Runs seeds, each in a child process. A run therefore starts from the same state every time, needs no cleanup, and
// can report a crash of the production code together with its seed.

#include <cstdint>
#include <string_view>

#include "simulation/history.hpp"

namespace oncegate::simulation {

/// Runs one seed. `fault` is the name of a deliberate fault from faults.hpp, or empty. The calling process must have
/// only one thread.
Outcome run_seed(std::uint64_t seed, std::string_view fault = {}, Printing printing = {});

}  // namespace oncegate::simulation
