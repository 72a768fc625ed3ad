#pragma once
// Determines how many CPUs the process can use.

#include <cstddef>
#include <optional>
#include <string>

namespace oncegate::base {

/// Returns the lowest CPU quota of the process's cgroup and its visible ancestors, rounded up to whole CPUs, or nullopt
/// if there is none. Supports cgroup v1 and v2 (see cgroups(7)). `root` is prepended to each path that is read.
std::optional<std::size_t> cgroup_cpu_quota(const std::string& root = "");

/// Returns the number of CPUs that the affinity mask and the cgroup quota allow. The result is at least 1.
std::size_t available_cpus();

}  // namespace oncegate::base
