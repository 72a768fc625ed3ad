#pragma once
// Logs the records that have lost their owner. A process that is killed writes no access log lines for its requests, so
// nothing else would name such a request after its record has expired.

#include <atomic>
#include <deque>
#include <string>

#include "config/config.hpp"
#include "core/record/record.hpp"
#include "proxy/process_context.hpp"

namespace oncegate::server {

/// Use it on one thread, except for apply_config(). `process` must outlive it.
class OwnerlessLog {
 public:
    explicit OwnerlessLog(proxy::ProcessContext& process) : process_(process) {}

    void apply_config(const config::Log& options);
    /// Queues the record's line. The line is dropped if too many are waiting.
    void add(const core::Record& record);
    /// Logs the next lines. Call it once a second, so that a large crash does not overflow the log's own queue.
    void write_some();

 private:
    proxy::ProcessContext& process_;
    std::atomic<bool> logs_labels_ = false;
    std::deque<std::string> pending_;  ///< A JSON object for each record.
};

}  // namespace oncegate::server
