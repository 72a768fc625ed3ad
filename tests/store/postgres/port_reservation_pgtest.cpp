// Tests that the C++ and Python tests share their port reservations, because CI runs them at the same time.
#include <fmt/format.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdlib>

#include "support/catch.hpp"
#include "support/store/postgres_server.hpp"

namespace oncegate::test::postgres_port_reservation_pgtest {
namespace {

/// Returns whether a Python test could reserve `port` now.
bool python_can_reserve(int port) {
    // An uncaught Python exception has the exit status 1, so a refusal must have another one.
    constexpr int refused = 3;
    // The path is passed in a variable, because it can contain characters that the shell would interpret.
    ::setenv("ONCEGATE_TEST_PORTS_MODULE", ONCEGATE_SOURCE_DIR "/tests/harness/ports.py", 1);
    const auto command = fmt::format(
        "python3 -c 'import os, runpy, sys\n"
        "ports = runpy.run_path(os.environ[\"ONCEGATE_TEST_PORTS_MODULE\"])\n"
        "sys.exit(0 if ports[\"_reserve\"]({}) else {})'",
        port, refused);
    const int status = std::system(command.c_str());
    REQUIRE(WIFEXITED(status));
    REQUIRE((WEXITSTATUS(status) == 0 || WEXITSTATUS(status) == refused));
    return WEXITSTATUS(status) == 0;
}

TEST_CASE("the Python tests cannot reserve the port of a C++ test's server") {
    const PostgresServer server;
    CHECK_FALSE(python_can_reserve(server.port()));
    // No other test reserves this number, because it is not a valid port. The PID separates concurrent runs.
    CHECK(python_can_reserve(65'536 + ::getpid()));
}

}  // namespace
}  // namespace oncegate::test::postgres_port_reservation_pgtest
