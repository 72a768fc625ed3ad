#pragma once
// Determines the host's name, and how many CPUs and how much memory the process can use.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

namespace oncegate::base {

/// Returns the name that the host had at the first call, with "?" for each byte that is not visible ASCII.
const std::string& host_name();

/// Returns the lowest CPU quota of the process's cgroup and its visible ancestors, rounded up to whole CPUs, or nullopt
/// if there is none. Supports cgroup v1 and v2 (see cgroups(7)). `root` is prepended to each path that is read.
std::optional<std::size_t> cgroup_cpu_quota(const std::string& root = "");

/// Returns the number of CPUs that the affinity mask and the cgroup quota allow. The result is at least 1.
std::size_t available_cpus();

/// Returns the lowest memory limit of the same cgroups in bytes, or nullopt if there is none. `memory.high` counts as a
/// limit, because the kernel throttles a process above it. In cgroup v1, "unlimited" is a very large number.
std::optional<std::uint64_t> cgroup_memory_limit(const std::string& root = "");

/// Returns the size of the physical memory in bytes, or the cgroup limit if that is lower.
std::uint64_t available_memory();

}  // namespace oncegate::base
