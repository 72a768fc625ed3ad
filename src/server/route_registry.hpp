#pragma once
// Keeps each route's identity settings in the store, and refuses a configuration under which a retry would not find its
// record. "Route settings" in ARCHITECTURE.md describes the protocol.

#include <chrono>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "async/semaphore.hpp"
#include "async/services.hpp"
#include "base/clock.hpp"
#include "config/record_identity.hpp"
#include "proxy/config_snapshot.hpp"
#include "store/store.hpp"

namespace oncegate::server {

/// Compares the routes of this instance with the stored ones and sets their gates. Use it only on the executor's
/// thread. The store and the logger must outlive it.
class RouteRegistry {
 public:
    /// Activates a reloaded configuration with the given gates.
    using Apply = std::function<Result<void, Error>(std::shared_ptr<proxy::RouteGates>)>;

    /// Marks the routes of `snapshot` as unchecked, except those with `mode: off` or `mode: shadow`.
    RouteRegistry(const Executor& executor, store::Store& store, const proxy::ConfigSnapshot& snapshot,
                  telemetry::Logger& log);

    /// Until status() succeeds, compares the routes and opens those that have no conflict. After that, renews the
    /// registration of this instance and removes settings that are no longer needed.
    Task<void> refresh();
    /// Starts a service that calls refresh() periodically while `store_is_up` returns true.
    void start(async::Services& services, std::function<bool()> store_is_up);
    /// Calls `apply` if the routes of `next` have no conflict, and returns its result. Otherwise returns an error for
    /// the operator. While the store is unavailable, only changes that add no identity settings are possible. The
    /// arguments must outlive the task.
    Task<Result<void, Error>> replace(const config::Config& next, const Apply& apply);
    /// Removes this instance from the store, waiting at most a second. Call it after the last request has ended.
    Task<void> stop();

    /// Returns an error until all routes have been accepted. It never fails again after that.
    const Result<void, Error>& status() const { return status_; }

 private:
    using Clock = base::SteadyClock;
    using Listing = store::ListRoutes::Output;
    using Rows = std::map<std::string, store::StoredRoute>;  ///< by StoredRoute::id

    /// The routes of one configuration.
    struct Routes {
        Routes(const config::Config& config, std::shared_ptr<proxy::RouteGates> route_gates);
        /// Returns the rows of all routes whose index is not in `excluded`.
        Rows rows_except(const std::set<std::size_t>& excluded) const;

        std::vector<config::RouteIdentity> identities;
        std::map<std::size_t, store::StoredRoute> rows;  ///< the routes that protect keys, by index
        std::set<std::string> abandon_keys;
        std::shared_ptr<proxy::RouteGates> gates;
    };

    /// The result of comparing a configuration with the store.
    struct Verdict {
        std::string refusal;             ///< the message for the operator, or empty if there is no conflict
        std::set<std::size_t> affected;  ///< the routes that must stay closed if there is a refusal
        Rows acknowledged;               ///< the rows to store if the configuration is applied
        std::set<std::string> unused;    ///< the IDs of the rows that differ but have no records
    };

    /// A search for the unexpired records of one row, which continues where the previous call stopped.
    struct Search {
        std::int64_t last_used_ms = 0;
        std::string cursor;
    };
    enum class Found : std::uint8_t { yes, no, unfinished };

    Task<async::NextStep> refresh_if(bool store_is_up);
    Task<void> admit();
    Task<Result<void, Error>> replace_changed(Routes next, const Apply& apply);
    Task<Result<Verdict, Error>> reserve(const Routes& next, Rows kept, bool partly);
    Task<Result<Verdict, Error>> compare(const Routes& next);
    Result<void, Error> check_without_store(const Routes& next) const;
    Result<void, Error> activate(Routes next, const std::set<std::string>& unused, const Apply& apply);
    void accept(const Rows& acknowledged);

    Task<Result<Listing, Error>> synchronize();
    void collect_use();
    store::UpdateRoutes make_update(const Listing& listing);
    Task<Result<Found, Error>> find_records(const store::StoredRoute& row, Clock::time_point deadline);
    Task<void> remove_obsolete_row(const Listing& listing);
    void report_lapse(const Listing& listing);

    store::Store& store_;
    telemetry::Logger& log_;
    const std::string name_;
    const std::chrono::milliseconds store_timeout_;
    const bool is_only_instance_;  ///< SQLite excludes other processes, so every other stored instance has stopped.
    async::Semaphore lock_;        ///< serializes the public coroutines
    Routes routes_;
    std::vector<Routes> retired_;  ///< earlier configurations whose requests may still write records
    Result<void, Error> status_ = Error{"the routes have not been compared with the store yet"};
    bool stopped_ = false;

    Rows served_;                        ///< the settings under which this instance may write records
    Rows used_;                          ///< the settings that were used since the last successful update
    Rows pending_;                       ///< the other changes for the next update
    std::set<std::string> written_ids_;  ///< the keys of `served_` at the last successful update
    std::int64_t renewed_ms_ = 0;        ///< the store's time at the last successful update, or 0
    Clock::time_point last_contact_, in_contact_since_;

    std::map<std::string, Search> searches_;  ///< by StoredRoute::id
    std::size_t cleanup_turn_ = 0;
    std::set<std::string> reported_;  ///< the removed routes for which a warning was logged
};

}  // namespace oncegate::server
