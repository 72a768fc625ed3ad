#pragma once
// Manages the parts of the store that all threads share: the database and its schema, the encryption keys and the
// response cache. Also monitors the database's availability and removes expired records.

#include <memory>
#include <mutex>
#include <string>

#include "async/blocking_thread.hpp"
#include "server/worker_thread.hpp"
#include "store/backend.hpp"
#include "store/cache/response_cache.hpp"

namespace oncegate::server {

/// Owns the database, monitors its availability and removes expired records. The supervisor must outlive the stores
/// that it creates and the thread passed to start(). Use it only on the main thread.
class StoreSupervisor {
 public:
    /// Opens the database and migrates or checks its schema, which blocks. status() reports the result.
    StoreSupervisor(const proxy::ConfigSnapshot& snapshot, telemetry::Metrics& metrics, telemetry::Logger& log,
                    core::LogIdCodec& log_ids);

    /// Creates the store of one event loop. If `connections` is 0, the backend chooses the number.
    std::unique_ptr<store::Store> make_store(const Executor& executor, std::size_t connections);
    /// Adds the background tasks to `thread` before it starts. Retries of the schema setup run on `blocking`.
    void start(WorkerThread& thread, async::BlockingThread& blocking);
    /// Applies the encryption keys and database credentials of a reloaded configuration.
    void apply_config(const proxy::ConfigSnapshot& snapshot);
    /// Returns an error if the store was unavailable at the latest check.
    Result<void, Error> status() const;

 private:
    Result<void, Error> prepare_schema();
    void set_status(const Result<void, Error>& status);
    Task<void> monitor(store::Store& store, async::BlockingThread& blocking);
    Task<void> reap_expired(store::Store& store);

    const config::Store config_;
    telemetry::Metrics& metrics_;
    telemetry::Logger& log_;
    core::LogIdCodec& log_ids_;
    base::CurrentKeys keys_;
    std::unique_ptr<store::Database> database_;
    std::unique_ptr<store::ResponseCache> cache_;  ///< null if the cache is disabled
    mutable std::mutex status_mutex_;
    Result<void, Error> status_ = Error{"not connected yet"};
};

}  // namespace oncegate::server
