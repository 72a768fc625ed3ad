#pragma once
// Logs the records that no access log line would name after they have expired: those whose process was killed, and
// dead letters that expire.

#include <atomic>
#include <deque>
#include <string>
#include <string_view>

#include "config/config.hpp"
#include "core/record/record.hpp"
#include "proxy/process_context.hpp"
#include "store/command.hpp"

namespace oncegate::server {

/// Use it on one thread, except for apply_config(). `process` must outlive it.
class RecordLog {
 public:
    explicit RecordLog(proxy::ProcessContext& process) : process_(process) {}

    void apply_config(const config::Log& options);
    /// Queues the line for a record without an owner. The line is dropped if too many are waiting.
    void add_ownerless(const core::Record& record);
    /// Logs the next lines. Call it once a second, so that a large crash does not overflow the log's own queue.
    void write_some();
    /// Logs the dead letter at once, because no other copy of its labels remains.
    void write_expiry(const store::ExpiredDeadLetter& expired);

 private:
    std::string describe(const core::RecordId& id, std::string_view route, std::int64_t created_ms,
                         std::string_view summary) const;

    proxy::ProcessContext& process_;
    std::atomic<bool> logs_labels_ = false;
    std::deque<std::string> pending_;  ///< A JSON object for each record.
};

}  // namespace oncegate::server
