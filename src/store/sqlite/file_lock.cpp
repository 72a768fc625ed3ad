#include "store/sqlite/file_lock.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "base/clock.hpp"
#include "base/system_resources.hpp"

namespace oncegate::store {
namespace {

using Clock = base::SteadyClock;

constexpr mode_t owner_only = 0600;
constexpr std::chrono::milliseconds lock_retry_delay{20};

/// Resolves symbolic links, as SQLite does, so that all paths to a file use the same lock. The result is absolute,
/// which makes it unambiguous in messages.
std::string canonical_path(std::string path) {
    std::error_code error;
    auto absolute_path = std::filesystem::absolute(path, error);
    if (!error) absolute_path = std::filesystem::weakly_canonical(absolute_path, error);
    return error ? path : absolute_path.string();
}

Error file_error(std::string_view action, const std::string& path, int code) {
    const auto directory = std::filesystem::path(path).parent_path();
    std::error_code ignored;
    if (code == ENOENT && !directory.empty() && !std::filesystem::exists(directory, ignored))
        return {fmt::format("cannot {} {}: directory {} does not exist", action, path, directory.string())};
    return {fmt::format("cannot {} {}: {}", action, path, std::strerror(code))};
}

/// Writes the process ID and host name to the lock file. The host name identifies the process if it runs in a
/// container.
void write_holder(int lock) {
    const auto text = fmt::format("{} on {}\n", ::getpid(), base::host_name());
    // The text is only informational, so write errors such as a full disk are ignored.
    if (::ftruncate(lock, 0) == 0) [[maybe_unused]]
        const auto written = ::pwrite(lock, text.data(), text.size(), 0);
}

std::string read_holder(int lock) {
    std::array<char, 512> text{};
    const auto size = ::pread(lock, text.data(), text.size(), 0);
    std::string_view name(text.data(), size > 0 ? static_cast<std::size_t>(size) : 0);
    name = name.substr(0, name.find('\n'));
    return name.empty() ? "another process" : "process " + std::string(name);
}

}  // namespace

std::optional<FileIdentity> file_identity(const std::string& path) {
    struct stat status{};
    if (::stat(path.c_str(), &status) != 0) return std::nullopt;
    return FileIdentity{status.st_dev, status.st_ino};
}

Result<void, Error> prepare_file(const std::string& path) {
    // O_EXCL avoids opening an existing file. SQLite may already have it open, and closing a second descriptor would
    // release SQLite's POSIX locks.
    const int descriptor = ::open(path.c_str(), O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, owner_only);
    if (descriptor >= 0) {
        ::close(descriptor);
        return {};
    }
    if (errno != EEXIST) return file_error("create", path, errno);
    struct stat status{};
    if (::stat(path.c_str(), &status) != 0) return file_error("use", path, errno);
    if (!S_ISREG(status.st_mode))
        return Error{fmt::format("the SQLite database path {} is {}; set store.url to the path of a regular file", path,
                                 S_ISDIR(status.st_mode) ? "a directory" : "a device, pipe or socket")};
    if ((status.st_mode & S_IRWXO) == 0) return {};
    return Error{fmt::format(
        "cannot use {}: mode {:04o} gives all users access to the recorded responses; run `chmod 0600` on the file",
        path, status.st_mode & 07777U)};
}

Result<void, Error> rewrite_and_sync(const std::string& path) {
    std::vector<char> buffer(1 << 20);
    const int file = ::open(path.c_str(), O_RDWR | O_CLOEXEC | O_NOFOLLOW);
    if (file < 0) return file_error("open", path, errno);
    ssize_t count = 0;
    off_t offset = 0;
    do {
        count = ::pread(file, buffer.data(), buffer.size(), offset);
        if (count > 0) count = ::pwrite(file, buffer.data(), static_cast<std::size_t>(count), offset);
        if (count > 0) offset += count;
    } while (count > 0 || (count < 0 && errno == EINTR));
    const int code = count == 0 && ::fdatasync(file) == 0 ? 0 : errno;
    ::close(file);
    if (code != 0) return file_error("write", path, code);
    return {};
}

SqliteFile::SqliteFile(std::string path) : path_(canonical_path(std::move(path))) {}

SqliteFile::~SqliteFile() {
    if (database_ >= 0) ::close(database_);
    if (lock_ >= 0) ::close(lock_);
}

Result<void, Error> SqliteFile::acquire(std::chrono::milliseconds timeout) {
    {
        const std::lock_guard guard(mutex_);
        if (lock_ < 0) {
            if (auto result = lock_file(timeout); !result) return result;
        }
        if (!identity_) {
            if (auto result = prepare_file(path_); !result) return result;
            identity_ = file_identity(path_);
        }
    }
    return check_identity();
}

Result<void, Error> SqliteFile::lock_file(std::chrono::milliseconds timeout) {
    const auto name = path_ + "-lock";
    const int lock = ::open(name.c_str(), O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, owner_only);
    if (lock < 0) return file_error("create", name, errno);
    const auto deadline = Clock::now() + timeout;
    while (::flock(lock, LOCK_EX | LOCK_NB) != 0) {
        const int code = errno;
        if (code == EINTR) continue;
        if (code == EWOULDBLOCK && Clock::now() < deadline) {
            std::this_thread::sleep_for(lock_retry_delay);
            continue;
        }
        const auto holder = read_holder(lock);
        ::close(lock);
        if (code != EWOULDBLOCK) return file_error("lock", name, code);
        return Error{fmt::format("{} is in use by {}; only one process can use an SQLite store", path_, holder)};
    }
    write_holder(lock);
    lock_ = lock;
    return {};
}

bool SqliteFile::is_replaced() const {
    const std::lock_guard guard(mutex_);
    const auto current = file_identity(path_);
    return identity_ && current && current != identity_;
}

Result<void, Error> SqliteFile::allocate(std::int64_t bytes) {
    constexpr std::int64_t step_bytes = 32 << 10;
    const std::lock_guard guard(mutex_);
    if (database_ < 0) {
        // Another file at this path must not be extended. The caller detects that case with check_identity().
        if (file_identity(path_) != identity_) return {};
        database_ = ::open(path_.c_str(), O_WRONLY | O_CLOEXEC);
    }
    struct stat status{};
    if (database_ < 0 || ::fstat(database_, &status) != 0) return file_error("extend", path_, errno);
    if (bytes <= status.st_size) return {};
    const auto size = (bytes + step_bytes - 1) / step_bytes * step_bytes;
    // posix_fallocate() would write zeros on a file system that lacks this call.
    while (::fallocate(database_, 0, status.st_size, size - status.st_size) != 0) {
        if (errno == EOPNOTSUPP || errno == ENOSYS) break;
        if (errno != EINTR) return file_error("extend", path_, errno);
    }
    return {};
}

Result<void, Error> SqliteFile::check_identity() const {
    const std::lock_guard guard(mutex_);
    if (!identity_ || file_identity(path_) == identity_) return {};
    return Error{
        path_ +
        " was removed or replaced while in use; restore the original file, or restart to continue without its records"};
}

}  // namespace oncegate::store
