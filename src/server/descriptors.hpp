#pragma once
// Divides the process's file descriptors, so that no client can take those that other work needs.

#include <cstdint>

#include "config/config.hpp"

namespace oncegate::server {

/// The number of refused connections per worker that may wait for their client.
inline constexpr std::size_t max_refused_connections = 64;

/// Limits for async::Budget, which admits up to 5/4 of each. Both are at least 1.
struct DescriptorLimits {
    std::uint64_t connections = 0;  ///< at most `server.limits.connections`
    std::uint64_t files = 0;        ///< the number of temporary files
};

/// Returns the limits with which `config` stays within `descriptors` open files.
DescriptorLimits divide_descriptors(std::uint64_t descriptors, const config::Config& config, std::size_t workers);

/// Returns the soft limit RLIMIT_NOFILE.
std::uint64_t descriptor_limit();

}  // namespace oncegate::server
