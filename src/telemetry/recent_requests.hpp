#pragma once
// An in-memory history of this process's most recent keyed requests. The admin API shows it with a record, because the
// store holds only the record's current state.

#include <array>
#include <boost/circular_buffer.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "telemetry/request_info.hpp"

namespace oncegate::telemetry {

struct RecentRequest {
    std::chrono::system_clock::time_point at;
    Outcome outcome = Outcome::rejected;
    int status = 0;
    std::uint32_t attempt = 0;
    bool replayed = false;
    std::string differing_credential;
};

/// A fixed-size request history, shared by all workers. Overwrites the oldest entries when it is full. Thread-safe.
class RecentRequests {
 public:
    /// Adds a finished request if it had a key.
    void add(const RequestInfo& info);
    /// Returns the requests with this RequestInfo::key_hash, oldest first.
    std::vector<RecentRequest> find(std::string_view key_hash) const;

 private:
    struct Shard {
        mutable std::mutex mutex;
        /// Pairs each request with the std::hash of its `key_hash` string, which find() searches for. Clients cannot
        /// cause collisions on purpose, because `key_hash` is computed with a secret.
        boost::circular_buffer<std::pair<std::size_t, RecentRequest>> ring{1024};
    };
    std::array<Shard, 16> shards_;
};

}  // namespace oncegate::telemetry
