// Tests what a process prints when it aborts because of a broken invariant.

#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <csignal>
#include <source_location>
#include <string>

#include "base/result.hpp"
#include "support/catch.hpp"

namespace oncegate::base::fatal_error_test {
namespace {

/// Calls `function` in a child process, which must abort, and returns its standard error.
std::string last_output(void (*function)()) {
    std::array<int, 2> ends{};
    REQUIRE(::pipe(ends.data()) == 0);
    const auto child = ::fork();
    if (child == 0) {
        ::prctl(PR_SET_DUMPABLE, 0);
        (void)std::signal(SIGABRT, SIG_DFL);  // Catch2 would report a failure.
        ::dup2(ends[1], STDERR_FILENO);
        function();
        ::_exit(0);
    }
    ::close(ends[1]);
    std::string output;
    for (char byte = 0; ::read(ends[0], &byte, 1) == 1;) output += byte;
    ::close(ends[0]);
    int status = 0;
    REQUIRE(::waitpid(child, &status, 0) == child);
    CHECK((WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT));
    return output;
}

TEST_CASE("a broken invariant aborts the process with the reason and the caller's location") {
    const auto line = std::source_location::current().line();
    const auto required = last_output([] { require(false, "no owner"); });
    const auto fatal = last_output([] { fatal_error("no owner"); });
    CAPTURE(required, fatal);
    const std::string start = "oncegate: internal error: no owner (tests/base/fatal_error_test.cpp:";
    CHECK(required.starts_with(start + std::to_string(line + 1) + ", in "));
    CHECK(fatal.starts_with(start + std::to_string(line + 2) + ", in "));
}

}  // namespace
}  // namespace oncegate::base::fatal_error_test
