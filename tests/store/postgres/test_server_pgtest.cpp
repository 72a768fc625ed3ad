// Tests the PostgreSQL server of the C++ tests, which runs at the same time as the servers of the Python tests.
#include <fmt/format.h>
#include <sys/wait.h>

#include <cstdlib>

#include "support/catch.hpp"
#include "support/store/postgres_server.hpp"

namespace oncegate::test::postgres_test_server_pgtest {

TEST_CASE("the Python tests cannot reserve the port of a C++ test's server") {
    // An uncaught Python exception has the exit status 1, so the expected status must differ from it.
    constexpr int refused = 3;
    const PostgresServer server;
    // The path is passed in a variable, because it can contain characters that the shell would interpret.
    ::setenv("ONCEGATE_TEST_PORTS_MODULE", ONCEGATE_SOURCE_DIR "/tests/harness/ports.py", 1);
    const auto command = fmt::format(
        "python3 -c 'import os, runpy, sys\n"
        "ports = runpy.run_path(os.environ[\"ONCEGATE_TEST_PORTS_MODULE\"])\n"
        "sys.exit(0 if ports[\"_reserve\"]({}) else {})'",
        server.port(), refused);
    const int status = std::system(command.c_str());
    REQUIRE(WIFEXITED(status));
    CHECK(WEXITSTATUS(status) == refused);
}

}  // namespace oncegate::test::postgres_test_server_pgtest
