// Tests which exceptions of background tasks appear in the error log.

#include "server/task_failure.hpp"

#include <unistd.h>

#include <cstdio>

#include "support/catch.hpp"

namespace task_failure_test {

using namespace oncegate;

namespace {

/// Returns what the handler writes to standard error.
std::string logged(const std::exception_ptr& error) {
    const std::unique_ptr<std::FILE, int (*)(std::FILE*)> file(std::tmpfile(), std::fclose);
    REQUIRE(file != nullptr);
    const int original = dup(STDERR_FILENO);
    REQUIRE(original >= 0);
    dup2(fileno(file.get()), STDERR_FILENO);
    {
        telemetry::Logger log{config::Log()};
        server::LogTaskFailure{log, "health check"}(error);
    }
    dup2(original, STDERR_FILENO);
    close(original);
    std::string text(1000, '\0');
    const auto size = pread(fileno(file.get()), text.data(), text.size(), 0);
    REQUIRE(size >= 0);
    text.resize(static_cast<std::size_t>(size));
    return text;
}

std::exception_ptr asio_error(boost::asio::error::basic_errors code) {
    return std::make_exception_ptr(boost::system::system_error(code));
}

std::exception_ptr combined(const std::exception_ptr& first) {
    return std::make_exception_ptr(boost::asio::multiple_exceptions(first));
}

}  // namespace

TEST_CASE("an exception in a background task is logged with the name of the task") {
    const auto broken = std::make_exception_ptr(std::runtime_error("broken"));
    for (const auto& error : {broken, combined(broken)})
        CHECK(logged(error).find("health check aborted by an exception: broken") != std::string::npos);
    CHECK_FALSE(logged(asio_error(boost::asio::error::no_memory)).empty());
}

TEST_CASE("the cancellation of a background task is not logged") {
    const auto cancelled = asio_error(boost::asio::error::operation_aborted);
    CHECK(logged(cancelled).empty());
    CHECK(logged(combined(cancelled)).empty());
}

}  // namespace task_failure_test
