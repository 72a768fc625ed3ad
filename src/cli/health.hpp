#pragma once
// `oncegate health`: asks a running program how it is, for the health checks of containers that have neither shell nor
// curl.

#include <cstdint>
#include <string>

namespace oncegate::cli {

struct HealthOptions {
    enum class Subject : std::uint8_t { readiness, liveness };

    std::string config_file;  ///< says where the admin listener is; empty: `admin` does
    std::string admin = "http://127.0.0.1:9901";
    Subject subject = Subject::readiness;
};

/// Returns 0 when the answer is yes and 1 for everything else, never 2: health checks know no third answer.
int run_health(const HealthOptions& question);

}  // namespace oncegate::cli
