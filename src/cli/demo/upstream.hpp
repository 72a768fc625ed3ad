#pragma once
// `oncegate demo-upstream`: serves DemoPayments on one thread.

#include <ostream>
#include <string>

namespace oncegate::cli {

/// Serves on `bind` (ADDRESS:PORT) until SIGINT or SIGTERM, writes messages to `out` and returns the exit code.
int run_demo_upstream(const std::string& bind, std::ostream& out);

}  // namespace oncegate::cli
