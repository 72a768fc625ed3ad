#pragma once
// An in-memory history of this process's most recent keyed requests. The admin API lists them and shows them with a
// record, because the store holds only the record's current state.

#include <array>
#include <boost/circular_buffer.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <mutex>
#include <set>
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
    std::string rejection;  ///< The problem detail, if the request was rejected because of its key's record.
    std::size_t key_digest = 0;
    std::chrono::nanoseconds duration{0};
    std::string method{};
    std::string path{};  ///< At most 256 bytes, up to any semicolon or query. It may be invalid UTF-8.
    std::array<char, 32> key_hash_digits{};  ///< Not a string, which would need an allocation for each request.

    std::string_view key_hash() const { return {key_hash_digits.data(), key_hash_digits.size()}; }
};

/// A fixed-size request history, shared by all workers. Overwrites the oldest entries when it is full. Thread-safe.
class RecentRequests {
 public:
    /// Adds a finished request if it had a key.
    void add(const RequestInfo& info);
    /// Returns the requests with this RequestInfo::key_hash, oldest first.
    std::vector<RecentRequest> find(std::string_view key_hash) const;
    /// Returns the `key_hash` of each request with this idempotency key, in any scope.
    std::set<std::string> key_hashes(std::string_view key) const;
    /// Returns up to `count` of the requests that ended last, newest first.
    std::vector<RecentRequest> latest(std::size_t count) const;
    /// Returns the latest rejected retries, newest first, with one entry for each record and outcome.
    std::vector<RecentRequest> rejections() const;

 private:
    struct Shard {
        mutable std::mutex mutex;
        boost::circular_buffer<RecentRequest> ring{1024};
    };
    std::array<Shard, 16> shards_;
    mutable std::mutex rejections_mutex_;
    boost::circular_buffer<RecentRequest> rejections_{10};
};

}  // namespace oncegate::telemetry
