#pragma once
// The recent writes of the process and their totals for each endpoint.

#include <boost/circular_buffer.hpp>
#include <mutex>
#include <optional>
#include <vector>

#include "observe/classify.hpp"

namespace oncegate::observe {

/// What is known about one write. All times in this file are milliseconds of the steady clock.
struct Write {
    /// `duplicate` means that the key was used before, so that the write was replayed or received 409.
    enum class Handling : std::uint8_t { forwarded, duplicate, rejected };

    std::string endpoint;       ///< The result of endpoint_name().
    std::uint64_t content = 0;  ///< A hash of the caller, the target and the body, or 0 if the body was not read.
    std::uint64_t key = 0;      ///< A hash of the client's idempotency key, or 0 if there is none.
    bool has_caller = false;
    std::string ignored_header;  ///< If there is no key, the name of a key header that the policy does not read.
    std::string user_agent, request_id;  ///< Set for a repeat.
    Handling handling = Handling::rejected;
    int status = 0;
    std::int64_t start_ms = 0;
    std::optional<Cause> cause;  ///< Set if the write is a repeat.
    /// The time since the previous equal write ended, even beyond the window. It is 0 if that write is running.
    std::optional<std::int64_t> gap_ms;
};

struct Counts {
    std::uint64_t writes = 0, keyed = 0;
    // The other members count repeats.
    std::uint64_t repeats = 0, new_key = 0, no_caller = 0;
    std::array<std::uint64_t, base::enum_names<Cause>.size()> causes{};
    std::array<std::uint64_t, interval_limits.size()> intervals{};  ///< Includes equal writes beyond the window.

    void add(const Write& write);
};

struct EndpointCounts {
    std::string name;
    Counts counts;
    std::int64_t used_ms = 0;
    bool has_succeeded = false;
    std::string ignored_header;  ///< The latest Write::ignored_header that was not empty.
};

struct Figures {
    Counts total;  ///< Includes the writes of endpoints that are not listed.
    /// Up to 16 endpoints in each set, which the hash of the name selects.
    std::array<std::vector<EndpointCounts>, 64> endpoints;
    /// Pairs the number of a minute with its counts, at the index `minute % 60`.
    std::array<std::pair<std::int64_t, Counts>, 60> minutes{};
    boost::circular_buffer<Write> examples{20};  ///< The latest repeats, newest first.
};

/// The hashes of a request with a key on a route with `mode: observe`.
struct KeyUse {
    std::uint64_t id = 0, fingerprint = 0, credentials = 0;
    std::int64_t expires_ms = INT64_MAX;
    bool is_unknown = false;  ///< The response would have blocked the key.

    bool is_running() const { return expires_ms == INT64_MAX; }
};

/// Holds at most 65,536 writes, 65,536 observed keys and 1,024 endpoints in about 6 MiB. Thread-safe.
class WriteTable {
 public:
    /// Adds a write whose content is known. Sets its cause if an equal write is running or ended within
    /// repeat_window_ms().
    void begin(Write& write);
    /// Counts a write and makes its cause final. If `write.content` is set, begin() must have been called.
    void end(Write& write, std::int64_t now_ms);
    /// Returns the unexpired first use of the key. If there is none, `use` becomes the first and end_key() must follow.
    std::optional<KeyUse> use_key(const KeyUse& use, std::int64_t now_ms);
    void end_key(const KeyUse& use);
    Figures figures() const;

 private:
    struct Recent {
        std::uint64_t content = 0, key = 0;
        std::int64_t end_ms = INT64_MIN;
        int running = 0;
        int status = 0;
    };
    void count_endpoint(const Write& write, std::int64_t now_ms);

    mutable std::mutex mutex_;
    std::vector<std::vector<Recent>> recent_{8192};  ///< Up to 8 writes in each set.
    std::vector<std::vector<KeyUse>> keys_{8192};    ///< Up to 8 keys in each set.
    Figures figures_;
};

}  // namespace oncegate::observe
