#pragma once
// The database file as the operating system sees it: created for its owner alone, held by one process at a time, and
// known again, so that nothing is recorded in a file that was taken away. What is in it is SQLite's business.

#include <sys/types.h>

#include <chrono>
#include <mutex>
#include <optional>
#include <string>

namespace oncegate::store {

/// Which file a path means, whatever the path's spelling.
struct FileIdentity {
    dev_t device = 0;
    ino_t number = 0;
    friend bool operator==(const FileIdentity&, const FileIdentity&) = default;
};

/// Nothing when there is no file.
std::optional<FileIdentity> identity_of(const std::string& path);

/// Creates the file for its owner alone when there is none, and looks at the one that is there. Empty, or why it cannot
/// be used: no folder, not a file, or one that everybody may read (records hold responses) or write.
std::string prepare_file(const std::string& path);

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

    /// Takes the file unless it is held already, waiting at most `wait` for another process to let go of it. Empty, or
    /// what keeps it from being used: another process (named when known), prepare_file's reasons, or a file that is no
    /// longer the one that this process began with: it must not forget its keys and go on as if nothing had happened.
    std::string hold(std::chrono::milliseconds wait);

    /// Empty while the path still names the file that is held. One look-up of a name.
    std::string missing() const;

 private:
    std::string take_lock(std::chrono::milliseconds wait);

    const std::string path_;
    mutable std::mutex mutex_;
    int lock_ = -1;
    std::optional<FileIdentity> held_;
};

}  // namespace oncegate::store
