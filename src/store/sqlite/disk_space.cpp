#include "store/sqlite/disk_space.hpp"

#include <fcntl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>

namespace oncegate::store {
namespace {

constexpr std::int64_t max_reserve_bytes = 16 << 20;
/// The limit on the space that a large disk keeps for the responses of attempts in flight.
constexpr std::int64_t max_headroom_bytes = 64 << 20;
/// The WAL index has 32 KiB.
constexpr std::int64_t open_bytes = 64 << 10;

std::int64_t size_of_file(const std::string& path) {
    struct stat status{};
    return ::lstat(path.c_str(), &status) == 0 ? status.st_size : 0;
}

std::int64_t file_size_limit() {
    rlimit limit{};
    if (::getrlimit(RLIMIT_FSIZE, &limit) != 0) return INT64_MAX;
    return static_cast<std::int64_t>(std::min<rlim_t>(limit.rlim_cur, INT64_MAX));
}

/// The current sizes of a file system and of the reserve on it, in bytes.
struct Disk {
    explicit Disk(const std::string& database) : reserve_path(database + "-reserve") {
        struct statvfs status{};
        if (::statvfs(database.c_str(), &status) != 0) return;
        capacity = static_cast<std::int64_t>(status.f_blocks * status.f_frsize);
        available = static_cast<std::int64_t>(status.f_bavail * status.f_frsize);
    }

    std::int64_t full_reserve() const { return std::min(capacity / 4, max_reserve_bytes); }

    bool resize_reserve(std::int64_t size) const {
        // Exceeding the process's file size limit would raise SIGXFSZ.
        if (file_size_limit() < size) return false;
        const int file = ::open(reserve_path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
        if (file < 0) return false;
        const bool resized = (size > reserve ? ::fallocate(file, 0, 0, size) : ::ftruncate(file, size)) == 0;
        ::close(file);
        return resized;
    }

    std::string reserve_path;
    std::int64_t reserve = size_of_file(reserve_path);
    std::int64_t capacity = 0;
    std::int64_t available = 0;
};

enum class Margin : std::uint8_t { kept, none };

/// The margin is more than one step, so that the space that a write has just needed is not taken back.
void refill_reserve(const std::string& path, Margin margin) {
    const Disk disk(path);
    const auto kept = margin == Margin::kept ? disk.full_reserve() / 8 : 0;
    const auto size = std::min(disk.full_reserve(), disk.reserve + disk.available - kept);
    if (size > disk.reserve) disk.resize_reserve(size);
}

}  // namespace

void reclaim_reserve(const std::string& path) {
    // Some file systems need space for metadata and reject the second allocation, so the first one leaves a margin.
    refill_reserve(path, Margin::kept);
    refill_reserve(path, Margin::none);
}

DiskSpace measure_disk_space(const std::string& path, std::int64_t used_bytes) {
    refill_reserve(path, Margin::kept);
    const Disk disk(path);
    // The WAL is reused, but a large one does not help the database file to grow.
    const auto wal = std::min(size_of_file(path + "-wal"), disk.full_reserve() / 4);
    const auto unused = disk.available + disk.reserve + wal + size_of_file(path) - used_bytes;
    const auto headroom = std::max(disk.full_reserve() * 7 / 8, std::min(disk.capacity / 32, max_headroom_bytes));
    const auto file_limit = file_size_limit();
    const auto below_file_limit = file_limit - std::min(file_limit / 4, max_headroom_bytes) - used_bytes;
    return {std::min(disk.capacity, file_limit),
            std::max<std::int64_t>(0, std::min(unused - headroom, below_file_limit)), used_bytes};
}

bool release_reserve(const std::string& path, ReserveUse use) {
    const Disk disk(path);
    const auto kept = use == ReserveUse::write ? disk.full_reserve() / 8 : 0;
    const auto size = std::max(kept, disk.reserve - disk.full_reserve() / 16);
    return size < disk.reserve && disk.resize_reserve(size);
}

void release_reserve_if_full(const std::string& path) {
    if (const Disk disk(path); disk.capacity > 0 && disk.available < open_bytes && disk.reserve > 0)
        disk.resize_reserve(std::max<std::int64_t>(0, disk.reserve + disk.available - open_bytes));
}

}  // namespace oncegate::store
