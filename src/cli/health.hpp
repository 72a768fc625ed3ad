#pragma once
// `oncegate health`: checks a running instance. It is intended for container images that have no shell or curl.

#include <cstdint>
#include <string>

namespace oncegate::cli {

struct HealthOptions {
    enum class Subject : std::uint8_t { readiness, liveness };

    std::string config_file;  ///< if set, the admin address is read from this file instead of `admin`
    std::string admin;        ///< see admin_endpoint()
    Subject subject = Subject::readiness;
};

/// Returns 0 if the instance is healthy and 1 otherwise. Container health checks support no other exit code.
int run_health(const HealthOptions& options);

}  // namespace oncegate::cli
