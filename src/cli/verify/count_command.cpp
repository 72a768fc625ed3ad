#include "cli/verify/count_command.hpp"

#include <fcntl.h>
#include <poll.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>
#include <boost/algorithm/string/trim.hpp>

#include <array>
#include <csignal>
#include <optional>

#include "base/clock.hpp"
#include "base/text/ascii.hpp"

namespace oncegate::cli::verify {

namespace {

using CountDeadline = base::SteadyClock::time_point;

constexpr std::size_t max_count_output = 256;
constexpr int count_poll_milliseconds = 2;

std::optional<pid_t> start_shell(std::string command, int output, bool has_own_group) {
    posix_spawn_file_actions_t actions;
    ::posix_spawn_file_actions_init(&actions);
    ::posix_spawn_file_actions_adddup2(&actions, output, STDOUT_FILENO);
    posix_spawnattr_t attributes;
    ::posix_spawnattr_init(&attributes);
    if (has_own_group) ::posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETPGROUP);
    std::string name = "sh", option = "-c";
    const std::array<char*, 4> arguments{name.data(), option.data(), command.data(), nullptr};
    pid_t shell = 0;
    const int error = ::posix_spawn(&shell, "/bin/sh", &actions, &attributes, arguments.data(), environ);
    ::posix_spawnattr_destroy(&attributes);
    ::posix_spawn_file_actions_destroy(&actions);
    if (error != 0) return std::nullopt;
    return shell;
}

/// Reads to the end of the output, or until it is too long for a count. Returns nullopt at the deadline.
std::optional<std::string> read_shell_output(int descriptor, CountDeadline deadline) {
    std::string output;
    while (base::SteadyClock::now() < deadline) {
        pollfd event{descriptor, POLLIN, 0};
        if (::poll(&event, 1, count_poll_milliseconds) <= 0) continue;
        std::array<char, max_count_output> buffer{};
        const auto size = ::read(descriptor, buffer.data(), buffer.size());
        if (size > 0) output.append(buffer.data(), static_cast<std::size_t>(size));
        if (size == 0 || output.size() >= max_count_output) return output;
    }
    return std::nullopt;
}

/// Returns the wait status, or nullopt at the deadline.
std::optional<int> wait_for_shell(pid_t shell, CountDeadline deadline) {
    int status = -1;
    while (::waitpid(shell, &status, WNOHANG) == 0) {
        if (base::SteadyClock::now() >= deadline) return std::nullopt;
        ::poll(nullptr, 0, count_poll_milliseconds);
    }
    return status;
}

}  // namespace

Result<std::int64_t, Error> run_count_command(std::string command, std::chrono::milliseconds timeout) {
    const auto deadline = base::SteadyClock::now() + timeout;
    std::array<int, 2> ends{};
    if (::pipe2(ends.data(), O_CLOEXEC) != 0) return Error{"It could not be started."};
    // In a separate process group, the command could neither prompt for a password nor receive Ctrl-C.
    const bool has_own_group = ::isatty(STDIN_FILENO) == 0;
    const auto shell = start_shell(std::move(command), ends[1], has_own_group);
    ::close(ends[1]);
    const auto output = read_shell_output(ends[0], deadline);
    ::close(ends[0]);
    if (!shell) return Error{"It could not be started."};

    const auto status = output ? wait_for_shell(*shell, deadline) : std::nullopt;
    if (!output || !status) {
        ::kill(has_own_group ? -*shell : *shell, SIGKILL);
        ::waitpid(*shell, nullptr, WNOHANG);  // The signal is not permitted if the command has changed its user.
        return Error{"It timed out. Check whether it waits for a lock or for input, or raise --max-time."};
    }
    const auto count = base::parse_integer<std::int64_t>(boost::algorithm::trim_copy(*output));
    if (*status != 0 || output->size() >= max_count_output || !count)
        return Error{"It must print one integer and exit with status 0."};
    return *count;
}

}  // namespace oncegate::cli::verify
