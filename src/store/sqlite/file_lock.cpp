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

namespace oncegate::store {
namespace {

using Clock = std::chrono::steady_clock;

constexpr mode_t owner_only = 0600;
constexpr std::chrono::milliseconds lock_pause{20};

/// Without links: SQLite follows them too, and two names of one file must not be two locks. From the root, so that
/// whoever reads the name finds the file.
std::string resolved(std::string path) {
    std::error_code failed;
    auto whole = std::filesystem::absolute(path, failed);
    if (!failed) whole = std::filesystem::weakly_canonical(whole, failed);
    return failed ? path : whole.string();
}

Error file_error(std::string_view action, const std::string& path, int code) {
    const auto folder = std::filesystem::path(path).parent_path();
    std::error_code ignored;
    if (code == ENOENT && !folder.empty() && !std::filesystem::exists(folder, ignored))
        return {fmt::format("cannot {} {}: the folder {} does not exist", action, path, folder.string())};
    return {fmt::format("cannot {} {}: {}", action, path, std::strerror(code))};
}

/// What a holder says of itself: its process id and the host, which in a container is another name for it.
void write_holder(int lock) {
    std::array<char, 256> host{};
    if (::gethostname(host.data(), host.size() - 1) != 0) host[0] = '\0';
    const auto text = fmt::format("{} on {}\n", ::getpid(), host.data());
    // A full disk keeps nobody from holding the file: the name is for people only.
    if (::ftruncate(lock, 0) == 0) [[maybe_unused]]
        const auto written = ::pwrite(lock, text.data(), text.size(), 0);
}

std::string holder_of(int lock) {
    std::array<char, 512> text{};
    const auto size = ::pread(lock, text.data(), text.size(), 0);
    std::string_view name(text.data(), size > 0 ? static_cast<std::size_t>(size) : 0);
    name = name.substr(0, name.find('\n'));
    return name.empty() ? "another process" : "process " + std::string(name);
}

}  // namespace

std::optional<FileIdentity> identity_of(const std::string& path) {
    struct stat status {};
    if (::stat(path.c_str(), &status) != 0) return std::nullopt;
    return FileIdentity{status.st_dev, status.st_ino};
}

Result<void, Error> prepare_file(const std::string& path) {
    // O_EXCL: a file that is there already may be open in this process, and closing another descriptor of it would drop
    // SQLite's locks (POSIX).
    const int made = ::open(path.c_str(), O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, owner_only);
    if (made >= 0) {
        ::close(made);
        return {};
    }
    if (errno != EEXIST) return file_error("create", path, errno);
    struct stat status {};
    if (::stat(path.c_str(), &status) != 0) return file_error("use", path, errno);
    if (!S_ISREG(status.st_mode))
        return Error{fmt::format("cannot use {}: it is {}", path, S_ISDIR(status.st_mode) ? "a folder" : "not a file")};
    if ((status.st_mode & S_IRWXO) == 0) return {};
    return Error{fmt::format(
        "cannot use {}: everybody may read or write it (mode {:04o}), and records hold responses; `chmod 0600` it",
        path, status.st_mode & 07777U)};
}

SqliteFile::SqliteFile(std::string path) : path_(resolved(std::move(path))) {}

SqliteFile::~SqliteFile() {
    if (lock_ >= 0) ::close(lock_);
}

Result<void, Error> SqliteFile::hold(std::chrono::milliseconds wait) {
    {
        const std::lock_guard guard(mutex_);
        if (lock_ < 0) {
            if (auto result = take_lock(wait); !result) return result;
        }
        if (!held_) {
            if (auto result = prepare_file(path_); !result) return result;
            held_ = identity_of(path_);
        }
    }
    return check_identity();
}

Result<void, Error> SqliteFile::take_lock(std::chrono::milliseconds wait) {
    const auto name = path_ + "-lock";
    const int lock = ::open(name.c_str(), O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, owner_only);
    if (lock < 0) return file_error("create", name, errno);
    const auto until = Clock::now() + wait;
    while (::flock(lock, LOCK_EX | LOCK_NB) != 0) {
        const int code = errno;
        if (code == EINTR) continue;
        if (code == EWOULDBLOCK && Clock::now() < until) {
            std::this_thread::sleep_for(lock_pause);
            continue;
        }
        const auto holder = holder_of(lock);
        ::close(lock);
        if (code != EWOULDBLOCK) return file_error("lock", name, code);
        return Error{fmt::format("{} is in use by {}; an SQLite store serves one process at a time", path_, holder)};
    }
    write_holder(lock);
    lock_ = lock;
    return {};
}

Result<void, Error> SqliteFile::check_identity() const {
    const std::lock_guard guard(mutex_);
    if (!held_ || identity_of(path_) == held_) return {};
    return Error{path_ + " was removed or replaced while in use: put it back, or restart to begin with what is there"};
}

}  // namespace oncegate::store
