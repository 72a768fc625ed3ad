#pragma once
// Rotates the partitions of a PostgreSQL store every few milliseconds instead of every few hours, to expose races. When
// no partition is free, the thread moves the live rows out of the oldest one and truncates it.

#include <atomic>
#include <mutex>
#include <string>
#include <thread>

#include "store/postgres/client/handles.hpp"
#include "store/postgres/sql/statements.hpp"

namespace oncegate::test {

class RotationThread {
 public:
    RotationThread(std::string url, std::string schema, std::string clock_sql);
    ~RotationThread();
    RotationThread(const RotationThread&) = delete;
    RotationThread& operator=(const RotationThread&) = delete;

    /// Waits for the current step to finish. No further step starts while the caller holds the lock.
    std::unique_lock<std::mutex> pause() { return std::unique_lock(step_mutex_); }

    std::size_t rotations() const { return rotations_; }
    std::size_t truncations() const { return truncations_; }

 private:
    void run();
    void truncate_oldest(const store::PartitionSet& partitions);
    store::PartitionSet read_partitions();
    /// Runs SQL and returns the first value. Returns an empty string on an error, such as a lock timeout.
    std::string query(const std::string& sql);

    store::PgConn connection_;
    store::SchemaOptions options_;
    std::atomic<std::size_t> rotations_ = 0;
    std::atomic<std::size_t> truncations_ = 0;
    std::atomic<bool> stop_requested_ = false;
    std::mutex step_mutex_;
    std::thread thread_;
};

}  // namespace oncegate::test
