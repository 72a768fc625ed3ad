#include "telemetry/log_sink.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <climits>
#include <filesystem>
#include <system_error>

namespace oncegate::telemetry {

Result<LogSink, Error> LogSink::open(const std::string& path) {
    std::error_code ignored;  // open() reports the failure
    std::filesystem::create_directories(std::filesystem::path(path).parent_path(), ignored);
    const int descriptor = ::open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644);
    if (descriptor < 0) return Error{fmt::format("cannot open '{}': {}", path, std::generic_category().message(errno))};
    LogSink sink(descriptor);
    sink.file_.reset(::fdopen(descriptor, "a"));
    return sink;
}

// The descriptor stays in blocking mode, because the parent process may share it. Except for regular files, writes are
// therefore limited to PIPE_BUF bytes, which a writable pipe accepts without blocking.
LogSink::LogSink(int descriptor) : descriptor_(descriptor), chunk_max_(PIPE_BUF) {
    struct stat status {};
    if (::fstat(descriptor, &status) == 0 && S_ISREG(status.st_mode)) chunk_max_ = std::string_view::npos;
}

bool LogSink::write(std::string_view& lines, std::chrono::milliseconds timeout) {
    pollfd writable{descriptor_, POLLOUT, 0};
    while (!lines.empty() && ::poll(&writable, 1, static_cast<int>(timeout.count())) > 0) {
        auto chunk = lines.substr(0, chunk_max_);
        // The access log and the error log may share one pipe. Writing whole lines keeps their output from mixing.
        if (const auto end = chunk.rfind('\n'); end != std::string_view::npos) chunk = chunk.substr(0, end + 1);
        const auto written = ::write(descriptor_, chunk.data(), chunk.size());
        if (written > 0) {
            mid_line_ = lines[static_cast<std::size_t>(written) - 1] != '\n';
            lines.remove_prefix(static_cast<std::size_t>(written));
        } else if (errno != EINTR && errno != EAGAIN) {
            return false;
        }
    }
    return true;
}

void LogSink::end_line(std::chrono::milliseconds timeout) {
    std::string_view newline = "\n";
    if (mid_line_) write(newline, timeout);
}

}  // namespace oncegate::telemetry
