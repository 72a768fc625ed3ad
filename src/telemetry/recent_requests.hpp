#pragma once
// An in-memory history of this process's most recent keyed, refused and failed requests. The admin API lists them and
// shows them with a record, because the store holds only the record's current state.

#include <array>
#include <boost/circular_buffer.hpp>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <mutex>
#include <optional>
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
    std::string rejection;  ///< At most 400 bytes of RequestInfo::rejection. It may be invalid UTF-8.
    std::size_t key_digest = 0;
    std::chrono::nanoseconds duration{0};
    std::optional<unsigned> grpc_status{};
    std::string method{};
    std::string path{};  ///< At most 256 bytes, up to any semicolon or query. It may be invalid UTF-8.
    std::array<char, 32> key_hash_digits{};  ///< Not a string, which would need an allocation for each request.

    /// Returns an empty string if the request had no key, or was refused before its key was read.
    std::string_view key_hash() const {
        return {key_hash_digits.data(), key_hash_digits[0] == 0 ? 0 : key_hash_digits.size()};
    }
};

/// The conditions that a request must all meet. The default matches every request.
struct RequestFilter {
    std::string path{};  ///< A substring of the path.
    int min_status = 0;
    int max_status = 999;
    std::optional<Outcome> outcome{};
    bool requires_key = false;

    bool matches(const RecentRequest& request) const;
};

/// A fixed-size request history, shared by all workers. Overwrites the oldest entries when it is full. Thread-safe.
class RecentRequests {
 public:
    /// Adds a finished request if it has a key or a rejection. Any other request takes no lock and allocates nothing.
    void add(const RequestInfo& info);
    /// Returns the requests with this RequestInfo::key_hash, oldest first.
    std::vector<RecentRequest> find(std::string_view key_hash) const;
    /// Returns the `key_hash` of each request with this idempotency key, in any scope.
    std::set<std::string> key_hashes(std::string_view key) const;
    /// Returns up to `count` of the matching requests that ended last, newest first.
    std::vector<RecentRequest> latest(std::size_t count, const RequestFilter& filter = {}) const;
    /// Returns the latest rejected retries, newest first, with one entry for each record and outcome.
    std::vector<RecentRequest> rejections() const;

 private:
    struct Shard {
        mutable std::mutex mutex;
        boost::circular_buffer<RecentRequest> ring{1024};
    };
    // The key selects one of the first shards. Each kind of error has a further one, so that a flood of refused
    // requests overwrites only its own kind.
    static constexpr std::size_t key_shards = 16;
    static constexpr std::size_t keyed_refusals = key_shards;
    static constexpr std::size_t keyless_errors = key_shards + 1;
    static constexpr std::size_t unrouted_errors = key_shards + 2;

    static std::size_t shard_of(std::string_view key_hash);
    static std::size_t shard_of(const RequestInfo& info);

    std::array<Shard, unrouted_errors + 1> shards_;
    mutable std::mutex rejections_mutex_;
    boost::circular_buffer<RecentRequest> rejections_{10};
};

}  // namespace oncegate::telemetry
