#pragma once
// The database file as the operating system sees it: created for its owner alone, held by one process at a time, and
// known again, so that nothing is recorded in a file that was taken away. What is in it is SQLite's business.

#include <sys/types.h>

#include <chrono>
#include <mutex>
#include <optional>
#include <string>

#include "base/result.hpp"

namespace oncegate::store {

/// Which file a path means, whatever the path's spelling.
struct FileIdentity {
    dev_t device = 0;
    ino_t number = 0;
    friend bool operator==(const FileIdentity&, const FileIdentity&) = default;
};

/// Nothing when there is no file.
std::optional<FileIdentity> identity_of(const std::string& path);

/// Creates the file with mode 0600 if it does not exist. Fails if the directory is missing, the path is not a regular
/// file, or the file is accessible to all users.
Result<void, Error> prepare_file(const std::string& path);

/// One process's hold on a database file, through `PATH-lock` beside it: an open-file lock, which ends with the process
/// however that dies. A file of its own, because closing any descriptor of the database would drop SQLite's locks.
/// Thread-safe.
class SqliteFile {
 public:
    explicit SqliteFile(std::string path);
    ~SqliteFile();
    SqliteFile(const SqliteFile&) = delete;
    SqliteFile& operator=(const SqliteFile&) = delete;

    const std::string& path() const { return path_; }

    /// Locks and prepares the file, waiting at most `wait` for another process to release it. Also fails if the file
    /// was
    /// replaced after the first call, because continuing would lose the stored keys.
    Result<void, Error> hold(std::chrono::milliseconds wait);

    /// Fails if the path no longer names the locked file. Costs one stat call.
    Result<void, Error> check_identity() const;

 private:
    Result<void, Error> take_lock(std::chrono::milliseconds wait);

    const std::string path_;
    mutable std::mutex mutex_;
    int lock_ = -1;
    std::optional<FileIdentity> held_;
};

}  // namespace oncegate::store
