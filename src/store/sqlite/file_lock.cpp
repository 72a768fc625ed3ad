#include "store/sqlite/file_lock.hpp"

#include <fcntl.h>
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

std::string octal(mode_t mode) {
    std::string digits;
    for (const unsigned shift : {9U, 6U, 3U, 0U}) digits.push_back(static_cast<char>('0' + ((mode >> shift) & 7U)));
    return digits;
}

std::string system_complaint(const std::string& what, const std::string& path, int code) {
    const auto folder = std::filesystem::path(path).parent_path();
    std::error_code ignored;
    std::string complaint = "cannot " + what;
    complaint.append(" ").append(path).append(": ");
    if (code == ENOENT && !folder.empty() && !std::filesystem::exists(folder, ignored))
        return complaint.append("the folder ").append(folder.string()).append(" does not exist");
    return complaint.append(std::strerror(code));
}

/// What a holder says of itself: its process id and the host, which in a container is another name for it.
void write_holder(int lock) {
    std::array<char, 256> host{};
    if (::gethostname(host.data(), host.size() - 1) != 0) host[0] = '\0';
    const auto text = std::to_string(::getpid()) + " on " + host.data() + "\n";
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

std::string prepare_file(const std::string& path) {
    // O_EXCL: a file that is there already may be open in this process, and closing another descriptor of it would drop
    // SQLite's locks (POSIX).
    const int made = ::open(path.c_str(), O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, owner_only);
    if (made >= 0) {
        ::close(made);
        return {};
    }
    if (errno != EEXIST) return system_complaint("create", path, errno);
    struct stat status {};
    if (::stat(path.c_str(), &status) != 0) return system_complaint("use", path, errno);
    if (!S_ISREG(status.st_mode))
        return "cannot use " + path + (S_ISDIR(status.st_mode) ? ": it is a folder" : ": it is not a file");
    if ((status.st_mode & S_IRWXO) == 0) return {};
    return "cannot use " + path + ": everybody may read or write it (mode " + octal(status.st_mode & 07777U) +
           "), and records hold responses; `chmod 0600` it";
}

SqliteFile::SqliteFile(std::string path) : path_(resolved(std::move(path))) {}

SqliteFile::~SqliteFile() {
    if (lock_ >= 0) ::close(lock_);
}

std::string SqliteFile::hold(std::chrono::milliseconds wait) {
    {
        const std::lock_guard guard(mutex_);
        if (lock_ < 0) {
            if (auto complaint = take_lock(wait); !complaint.empty()) return complaint;
        }
        if (!held_) {
            if (auto complaint = prepare_file(path_); !complaint.empty()) return complaint;
            held_ = identity_of(path_);
        }
    }
    return missing();
}

std::string SqliteFile::take_lock(std::chrono::milliseconds wait) {
    const auto name = path_ + "-lock";
    const int lock = ::open(name.c_str(), O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, owner_only);
    if (lock < 0) return system_complaint("create", name, errno);
    const auto until = Clock::now() + wait;
    while (::flock(lock, LOCK_EX | LOCK_NB) != 0) {
        const int code = errno;
        if (code == EINTR) continue;
        if (code == EWOULDBLOCK && Clock::now() < until) {
            std::this_thread::sleep_for(lock_pause);
            continue;
        }
        auto complaint = code == EWOULDBLOCK ? path_ + " is in use by " + holder_of(lock) +
                                                   "; an SQLite store serves one process at a time"
                                             : system_complaint("lock", name, code);
        ::close(lock);
        return complaint;
    }
    write_holder(lock);
    lock_ = lock;
    return {};
}

std::string SqliteFile::missing() const {
    const std::lock_guard guard(mutex_);
    if (!held_ || identity_of(path_) == held_) return {};
    return path_ + " was removed or replaced while in use: put it back, or restart to begin with what is there";
}

}  // namespace oncegate::store
