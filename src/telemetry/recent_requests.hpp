#pragma once
// The keyed requests that this process answered last: what became of each, for people who look into one record. The
// store keeps a record's present state alone; this is as much of its history as costs nothing.

#include <array>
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
};

/// Thread-safe; one for the process. Bounded: the oldest are forgotten first.
class RecentRequests {
 public:
    /// What the report of a request says, when it had a key.
    void note(const RequestInfo& report, std::chrono::system_clock::time_point now = std::chrono::system_clock::now());

    /// Those with this key_hash (Report), the oldest first.
    std::vector<RecentRequest> of(std::string_view key_hash) const;

 private:
    static constexpr std::size_t kept_in_a_shard = 1024;
    struct Entry {
        std::string key_hash;
        RecentRequest request;
    };
    struct Shard {
        mutable std::mutex mutex;
        std::vector<Entry> ring;
        std::size_t next = 0;  ///< the place that is written next, once the ring is full
    };
    static std::size_t place_of(std::string_view key_hash);

    std::array<Shard, 16> shards_;
};

}  // namespace oncegate::telemetry
