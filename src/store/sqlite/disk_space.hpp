#pragma once
// Keeps an SQLite store usable on a full disk, where even a deletion needs space in the WAL. The file `PATH-reserve`
// holds disk space that other programs cannot take, and the store releases it in small steps when a write fails. File
// system errors are ignored, so the store also works without a reserve. The caller must hold the lock of `path`.

#include <cstdint>
#include <string>

namespace oncegate::store {

struct DiskSpace {
    std::int64_t capacity = 0;  ///< The bytes of the file system or RLIMIT_FSIZE if that is less; 0 if unknown.
    /// The bytes that new keys can still use. It excludes the space that is kept for attempts in flight and for expiry.
    std::int64_t free = 0;
    std::int64_t used = 0;  ///< The size of the pages that hold data.

    bool is_full() const { return capacity > 0 && free == 0; }
};

/// Refills the reserve as far as the disk allows, and measures the space of the database at `path`. `used_bytes` is the
/// size of its pages that hold data. The other pages count as free, so expiry frees space although no file shrinks.
DiskSpace measure_disk_space(const std::string& path, std::int64_t used_bytes);

/// Refills the reserve after the database has closed. It leaves no margin, which another program could take.
void reclaim_reserve(const std::string& path);

/// The last part of the reserve is released only for `recovery`: opening the database and deleting expired records.
enum class ReserveUse : std::uint8_t { write, recovery };

/// Releases one step of the reserve. Returns false if nothing is left for `use`.
bool release_reserve(const std::string& path, ReserveUse use);

/// Releases enough of the reserve for a new WAL and its index, if the disk lacks that space.
void release_reserve_if_full(const std::string& path);

}  // namespace oncegate::store
