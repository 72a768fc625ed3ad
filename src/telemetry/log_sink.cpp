#include "telemetry/log_sink.hpp"

#include <fcntl.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <climits>
#include <filesystem>
#include <limits>
#include <stdexcept>
#include <system_error>
#include <utility>

namespace oncegate::telemetry {

namespace {

constexpr mode_t file_mode = 0644;

/// The descriptor is shared with whoever started the program, so it is not made non-blocking. A pipe that is ready has
/// room for PIPE_BUF bytes; a file is always ready, and takes everything.
std::size_t piece_max_of(int descriptor) {
    struct stat status {};
    const bool is_file = fstat(descriptor, &status) == 0 && S_ISREG(status.st_mode);
    return is_file ? std::numeric_limits<std::size_t>::max() : PIPE_BUF;
}

}  // namespace

LogSink::LogSink(int descriptor, Owned owned)
    : descriptor_(descriptor), owned_(owned), piece_max_(piece_max_of(descriptor)) {}

LogSink LogSink::of_file(const std::string& path) {
    std::error_code ignored;  // what matters is whether the file opens
    const auto folder = std::filesystem::path(path).parent_path();
    if (!folder.empty()) std::filesystem::create_directories(folder, ignored);
    const int descriptor = ::open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, file_mode);
    if (descriptor < 0) throw std::runtime_error(path + ": " + std::generic_category().message(errno));
    return {descriptor, Owned::yes};
}

LogSink LogSink::standard_output() { return {STDOUT_FILENO, Owned::no}; }
LogSink LogSink::standard_error() { return {STDERR_FILENO, Owned::no}; }

LogSink::~LogSink() {
    if (owned_ == Owned::yes) ::close(descriptor_);
}

LogSink::LogSink(LogSink&& other) noexcept
    : descriptor_(other.descriptor_), owned_(std::exchange(other.owned_, Owned::no)), piece_max_(other.piece_max_) {}

LogSink& LogSink::operator=(LogSink&& other) noexcept {
    std::swap(descriptor_, other.descriptor_);
    std::swap(owned_, other.owned_);
    std::swap(piece_max_, other.piece_max_);
    return *this;
}

bool LogSink::ready(std::chrono::milliseconds patience) const {
    pollfd waited{descriptor_, POLLOUT, 0};
    return ::poll(&waited, 1, static_cast<int>(patience.count())) > 0;
}

LogSink::Written LogSink::write(std::string_view bytes, std::chrono::milliseconds patience) {
    Written written;
    while (written.bytes < bytes.size()) {
        if (!ready(patience)) {
            written.end = End::held_up;
            return written;
        }
        const auto piece = bytes.substr(written.bytes, piece_max_);
        const auto taken = ::write(descriptor_, piece.data(), piece.size());
        if (taken > 0) {
            written.bytes += static_cast<std::size_t>(taken);
        } else if (errno != EINTR && errno != EAGAIN) {
            written.end = End::broken;
            return written;
        }
    }
    return written;
}

}  // namespace oncegate::telemetry
