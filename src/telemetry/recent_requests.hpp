#pragma once
// The keyed requests that this process answered last: what became of each, for people who look into one record. The
// store keeps a record's present state alone; this is as much of its history as costs nothing.

#include <array>
#include <boost/circular_buffer.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <mutex>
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
};

/// Thread-safe; one for the process. Bounded: the oldest are forgotten first.
class RecentRequests {
 public:
    /// Adds a finished request if it had a key. Does not allocate.
    void add(const RequestInfo& info);
    /// Returns the requests with this RequestInfo::key_hash, oldest first.
    std::vector<RecentRequest> find(std::string_view key_hash) const;

 private:
    struct Shard {
        mutable std::mutex mutex;
        /// Holds a hash of each key_hash. Clients cannot choose collisions, because key_hash depends on a secret.
        boost::circular_buffer<std::pair<std::size_t, RecentRequest>> ring{1024};
    };
    std::array<Shard, 16> shards_;
};

}  // namespace oncegate::telemetry
