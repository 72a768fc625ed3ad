#pragma once
// Compares the configured routes with the settings that the store has for each route ID, and refuses a change after
// which a retry would not find its record. See "Route settings" in server/README.md.

#include <functional>
#include <memory>
#include <set>
#include <string>

#include "async/semaphore.hpp"
#include "async/services.hpp"
#include "proxy/config_snapshot.hpp"
#include "routing/change_plan.hpp"
#include "server/record_searches.hpp"
#include "store/store.hpp"

namespace oncegate::server {

using SearchObserver = std::function<void(std::int64_t reached_ms)>;

/// Opens the store of `next` and compares the routes as a starting instance would, but writes and creates nothing.
/// Blocks. `timeout` replaces `store.timeout`. Returns an error if the store is unreachable, missing or in another
/// format. Calls `on_progress` once a second, with the result of RecordSearches::reached_ms().
Result<routing::RouteVerdict, Error> preview_routes(const config::Config& next, std::chrono::milliseconds timeout,
                                                    telemetry::Metrics& metrics, const SearchObserver& on_progress);

/// Use it only on the executor's thread. The store, the metrics and the logger must outlive it.
class RouteCheck {
 public:
    /// Activates a reloaded configuration with the given refusals.
    using Apply = std::function<Result<void, Error>(std::shared_ptr<proxy::ClosedRoutes>)>;

    /// Closes all routes of `snapshot` until they have been compared.
    RouteCheck(const Executor& executor, store::Store& store, const proxy::ConfigSnapshot& snapshot,
               telemetry::Metrics& metrics, telemetry::Logger& log);

    /// Compares the routes until they have no conflict, refuses the affected requests, and stores the settings.
    /// Returns the delay before the next call.
    Task<async::NextStep> refresh();
    /// Makes refresh() store the routes again, because the store may have lost them.
    void store_again() { is_store_changed_ = true; }
    /// Calls `apply` if the routes of `next` add no conflict. Returns the warnings about the change, which the caller
    /// must log, or an error for the operator. New or changed routes require the store. The arguments must outlive the
    /// task.
    Task<Result<std::set<std::string>, Error>> replace(const config::Config& next, const Apply& apply);

    /// Returns an error until the routes have been compared and no conflict prevents readiness. It never fails again
    /// after that.
    const Result<void, Error>& status() const { return status_; }

 private:
    std::set<std::string> accept(routing::RouteVerdict verdict, bool is_final);
    Task<Result<void, Error>> compare();
    Task<void> compare_with_changed_store();
    Task<void> save();

    store::Store& store_;
    telemetry::Metrics& metrics_;
    telemetry::Logger& log_;
    async::Semaphore lock_;  ///< Serializes the public coroutines.
    config::Config config_;
    std::shared_ptr<proxy::ClosedRoutes> closed_;
    bool is_compared_ = false;
    bool is_final_ = false;  ///< All searches for `accepted_` have finished.
    bool is_store_changed_ = false;
    /// The searches of refresh(), which continue in its next call so that a reload need not wait for them.
    RecordSearches searches_, changed_store_searches_;
    routing::RouteVerdict accepted_;  ///< The latest verdict that was applied.
    store::PutRoutes unsaved_;
    Result<void, Error> status_ = Error{"the routes have not been compared with the store yet"};
};

}  // namespace oncegate::server
