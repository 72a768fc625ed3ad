#pragma once
// Turns the generations of a Postgres store every few milliseconds, and carries and empties the oldest when no slot is
// free: what happens once in hours, all the time.

#include <atomic>
#include <mutex>
#include <string>
#include <thread>

#include "store/postgres/client/handles.hpp"
#include "store/postgres/sql/statements.hpp"

namespace oncegate::test {

class TurningThread {
 public:
    TurningThread(std::string url, std::string schema, std::string clock_sql);
    ~TurningThread();
    TurningThread(const TurningThread&) = delete;
    TurningThread& operator=(const TurningThread&) = delete;

    /// Waits for the current step to finish. No further step starts while the caller holds the lock.
    std::unique_lock<std::mutex> pause() { return std::unique_lock(step_mutex_); }

    std::size_t rotates() const { return turns_; }
    std::size_t emptied() const { return emptied_; }

 private:
    void run();
    void empty_oldest(const store::PartitionSet& partitions);
    store::PartitionSet look();
    /// The first value of the first row; empty on an error, which another's locks may cause.
    std::string ask(const std::string& sql);

    store::PgConn connection_;
    store::SchemaOptions naming_;
    std::atomic<std::size_t> turns_ = 0;
    std::atomic<std::size_t> emptied_ = 0;
    std::atomic<bool> stops_ = false;
    std::mutex step_mutex_;
    std::thread thread_;
};

}  // namespace oncegate::test
