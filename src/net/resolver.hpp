#pragma once
// Asynchronous DNS resolution. Results are cached for a few seconds, but failures are not cached. Concurrent requests
// for a name share one lookup, and IP literals need no lookup. Cache entries are never evicted, so the resolver is
// suitable only for a bounded set of names, such as those in the configuration.

#include <boost/asio/ip/address.hpp>
#include <chrono>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "async/task.hpp"
#include "base/clock.hpp"
#include "base/result.hpp"
#include "net/stream.hpp"

namespace oncegate::net {

/// Returns true if `host` is an IPv4 or IPv6 address, and not a name.
bool is_ip_literal(const std::string& host);

/// Resolves host names and caches the results. Use it only on the executor's thread.
class Resolver {
 public:
    using clock = base::SteadyClock;
    using Addresses = std::vector<asio::ip::address>;
    using Callback = std::function<void(error_code, Addresses)>;
    /// A function that starts a lookup. It must invoke `callback` later on the executor, never synchronously.
    using Lookup = std::function<void(const std::string& host, Callback callback)>;

    /// Results are cached for `ttl`. If `lookup` is empty, the system resolver is used on a separate thread.
    explicit Resolver(Executor executor, milliseconds ttl = milliseconds(5'000), Lookup lookup = {});
    ~Resolver();
    Resolver(const Resolver&) = delete;
    Resolver& operator=(const Resolver&) = delete;

    /// Returns at least one address. After `max_wait` the call fails with timed_out, but the lookup continues and its
    /// result is cached. If a lookup fails or takes more than half of `max_wait`, a stale result that is less than ten
    /// minutes old is returned instead.
    Task<Result<Addresses, error_code>> resolve(std::string host, milliseconds max_wait);

 private:
    struct Name;
    struct State;
    std::shared_ptr<State> state_;  ///< Shared with pending lookups.
};

}  // namespace oncegate::net
