#include "server/route_check.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/co_spawn.hpp>
#include <exception>
#include <ranges>

#include "async/work_queue.hpp"
#include "base/clock.hpp"
#include "routing/lost_protection.hpp"
#include "routing/stored_routes.hpp"
#include "store/citus/router.hpp"
#include "store/sqlite/database.hpp"

namespace oncegate::server {
namespace {

using namespace std::chrono_literals;
using Clock = base::SteadyClock;
using routing::RouteVerdict;
using routing::SearchResult;

/// The time after which refresh() pauses its searches. At startup, the unaffected routes open at that point.
constexpr auto record_search_limit = 3s;
constexpr auto no_deadline = Clock::time_point::max();
/// The searches that decide only a warning must not delay a switch-off for long.
constexpr auto warning_search_limit = 1s;
constexpr auto route_check_lock_limit = 24h;

Error comparison_error(const std::string& reason) {
    return Error{"cannot compare the routes with those in the store: " + reason};
}

/// Runs a pure `job` whose time grows with the number of `routes`. With many, it uses another thread, so that the
/// health checks on the main thread are still answered.
Task<void> compute(std::size_t routes, std::function<void()> job) {
    constexpr std::size_t max_inline_routes = 100;
    if (routes <= max_inline_routes) co_return job();
    co_await async::run_on_new_thread(std::move(job));
}

/// Lists the possible warnings about switched-off and removed routes.
///
/// The row of a removed route stays forever, and the search for its keys can read the whole store. An instance
/// therefore considers only the routes of `plan` and of its `active` configuration, which is null for `oncegate check`.
std::vector<routing::ProtectionWarning> possible_warnings(const routing::ChangePlan& plan,
                                                          const config::Config* active) {
    std::set<std::string_view> ids;
    for (const auto& route : plan.routes) ids.insert(route.id);
    if (active != nullptr) {
        for (const auto& route : active->routes) ids.insert(route.id());
    }
    std::vector<routing::RouteIdentity> stored;
    for (const auto& change : plan.changes) {
        if (active == nullptr || ids.contains(change.stored.id)) stored.push_back(change.stored);
    }
    return routing::protection_warnings(stored, plan.rows, plan.routes);
}

/// Adds those of `warnings` that apply to `verdict`. It cannot fail.
Task<void> add_protection_warnings(store::Store& store, const std::vector<routing::ProtectionWarning>& warnings,
                                   RouteVerdict& verdict) {
    auto wanted =
        warnings | std::views::transform(&routing::ProtectionWarning::search) | std::ranges::to<std::vector>();
    RecordSearches searches;
    co_await searches.run(store, wanted, Clock::now() + warning_search_limit);
    for (std::size_t index = 0; index < warnings.size(); ++index) {
        if (warnings[index].applies(searches.results()[index])) verdict.warnings.insert(warnings[index].text);
    }
}

/// What a reload derives from the two configurations alone.
struct Difference {
    Difference(const config::Config& active, const config::Config& next) : routes(routing::route_identities(next)) {
        auto previous = routing::route_identities(active);
        warnings = routing::protection_warnings(previous, {}, routes);
        is_known = std::ranges::includes(id_settings(std::move(previous)), id_settings(routes));
    }

    /// Returns the warnings that apply. If `has_searched`, the store has already decided those that depend on records.
    std::set<std::string> warning_texts(bool has_searched) const {
        std::set<std::string> texts;
        for (const auto& warning : warnings) {
            const bool is_switch_off = warning.condition == routing::ProtectionWarning::Condition::switch_off;
            if (is_switch_off || (!has_searched && warning.applies(SearchResult::timed_out)))
                texts.insert(warning.text);
        }
        return texts;
    }

    static std::map<std::string, std::string> id_settings(std::vector<routing::RouteIdentity> identities) {
        for (auto& route : identities) route.access_rules.clear();
        return routing::encode_identities(identities);
    }

    std::vector<routing::RouteIdentity> routes;  ///< Those of `next`.
    std::vector<routing::ProtectionWarning> warnings;
    bool is_known = false;  ///< `next` derives record IDs only as `active` does.
};

/// A search that has not finished within `search_limit` counts as a conflict, and a later call with `searches` resumes
/// it.
Task<Result<RouteVerdict, Error>> compare_routes(store::Store& store, const config::Config& next,
                                                 const config::Config* active, RecordSearches& searches,
                                                 std::optional<Clock::duration> search_limit) {
    const store::ListRoutes list;
    const auto rows = co_await store.execute(list);
    if (!rows) co_return comparison_error(rows.error().detail);
    const auto size = std::max(rows->size(), next.routes.size());
    routing::ChangePlan plan;
    std::vector<routing::ProtectionWarning> warnings;
    const auto make_plan = [&] {
        std::vector<routing::RouteRow> stored;
        for (const auto& row : *rows) stored.emplace_back(row.id, row.settings);
        plan = routing::plan_change(std::move(stored), next);
        warnings = possible_warnings(plan, active);
    };
    co_await compute(size, make_plan);

    const auto deadline = search_limit ? Clock::now() + *search_limit : no_deadline;
    const auto searched = co_await searches.run(store, plan.searches, deadline);
    if (!searched) co_return comparison_error(searched.error().detail);
    RouteVerdict verdict;
    co_await compute(size, [&] { verdict = routing::decide_change(plan, searches.results()); });
    co_await add_protection_warnings(store, warnings, verdict);
    co_return verdict;
}

store::PutRoutes rows_to_store(const RouteVerdict& verdict) {
    store::PutRoutes command;
    for (const auto& [id, settings] : verdict.rows) command.rows.push_back({id, settings});
    return command;
}

Task<void> save_verdict(store::Store& store, const config::Config& next, RecordSearches& searches,
                        Result<RouteVerdict, Error>& result) {
    auto verdict = co_await compare_routes(store, next, nullptr, searches, std::nullopt);
    result = std::move(verdict);
}

/// Runs `context`, to which `store` belongs, until the comparison has ended.
Result<RouteVerdict, Error> compare_blocking(asio::io_context& context, store::Store& store, const config::Config& next,
                                             const SearchObserver& on_progress) {
    RecordSearches searches;
    Result<RouteVerdict, Error> result = comparison_error("the comparison was interrupted");
    asio::co_spawn(context, save_verdict(store, next, searches, result), [&context](const std::exception_ptr& error) {
        context.stop();
        if (error) std::rethrow_exception(error);
    });
    for (context.run_for(1s); !context.stopped(); context.run_for(1s)) on_progress(searches.reached_ms());
    return result;
}

}  // namespace

Result<RouteVerdict, Error> preview_routes(const config::Config& next, std::chrono::milliseconds timeout,
                                           telemetry::Metrics& metrics, const SearchObserver& on_progress) {
    try {
        std::unique_ptr<store::Database> database;  // It must outlive the context.
        asio::io_context context(1);
        if (!store::is_postgres(next.store.url)) {
            const auto reader = store::open_sqlite_reader(store::sqlite_path(next.store.url), timeout);
            if (!reader) return comparison_error(reader.error().detail);
            return compare_blocking(context, **reader, next, on_progress);
        }
        database = store::open_database({next.store.url, next.store.schema, timeout});
        if (const auto usable = database->check(); !usable) return comparison_error(usable.error().message);
        store::BatcherLimits limits;
        limits.operation_timeout = timeout;
        const auto routed = store::make_routed_store(context.get_executor(), *database, limits, metrics);
        return compare_blocking(context, *routed, next, on_progress);
    } catch (const std::exception& error) {
        return comparison_error(error.what());
    }
}

RouteCheck::RouteCheck(const Executor& executor, store::Store& store, const proxy::ConfigSnapshot& snapshot,
                       telemetry::Metrics& metrics, telemetry::Logger& log)
    : store_(store),
      metrics_(metrics),
      log_(log),
      lock_(executor, 1),
      config_(snapshot.config()),
      closed_(snapshot.closed_routes()) {
    closed_->set(std::nullopt);
}

Task<async::NextStep> RouteCheck::refresh() {
    const auto permit = co_await lock_.acquire(route_check_lock_limit);
    const auto started = Clock::now();
    Result<void, Error> compared;
    if (!is_compared_ || !accepted_.conflicts.empty()) compared = co_await compare();
    if (!compared && !is_compared_) {
        if (std::exchange(status_, compared) != compared) log_.error("not ready: " + compared.error().message);
        co_return 250ms;
    }
    if (is_store_changed_) co_await compare_with_changed_store();
    co_await save();
    if (accepted_.conflicts.empty()) co_return 1s;
    if (compared && !is_final_) co_return 10ms;
    // A refusal ends when the records expire. The search for them must not burden the database.
    co_return std::max<async::Delay>(1s, 10 * (Clock::now() - started));
}

/// Continues the comparison of the active configuration, and applies its verdict.
Task<Result<void, Error>> RouteCheck::compare() {
    auto verdict = co_await compare_routes(store_, config_, &config_, searches_, record_search_limit);
    if (!verdict) co_return verdict.error();
    const bool is_final = searches_.is_finished();
    if (is_compared_ && !is_final) co_return Result<void, Error>();
    closed_->set(verdict->conflicts);
    if (!is_compared_ || !is_final_ || verdict->refusal != accepted_.refusal ||
        verdict->prevents_readiness != accepted_.prevents_readiness) {
        for (const auto& warning : accept(std::move(*verdict), is_final)) log_.warning(warning);
    }
    co_return Result<void, Error>();
}

/// Like a reload without changes, this closes no route, because the instance is already serving these keys.
Task<void> RouteCheck::compare_with_changed_store() {
    const auto verdict =
        co_await compare_routes(store_, config_, &config_, changed_store_searches_, record_search_limit);
    if (!verdict) co_return log_.warn_throttled("store", verdict.error().message);
    if (!changed_store_searches_.is_finished()) co_return;
    is_store_changed_ = false;
    if (!verdict->conflicts.empty())
        log_.warning(
            "the restored or replaced store has records that were created with other route settings, so a restart "
            "would close some routes: " +
            verdict->refusal);
    unsaved_ = rows_to_store(*verdict);
}

Task<Result<std::set<std::string>, Error>> RouteCheck::replace(const config::Config& next, const Apply& apply) {
    const auto permit = co_await lock_.acquire(route_check_lock_limit);
    std::optional<Difference> difference;
    co_await compute(config_.routes.size() + next.routes.size(), [&] { difference.emplace(config_, next); });
    // A new certificate, password, access rule or `mode: off` must not depend on the store or on other instances.
    const bool is_known = difference->is_known;
    std::optional<Clock::duration> search_limit;
    if (is_known) search_limit = record_search_limit;
    RecordSearches searches;
    auto verdict = co_await compare_routes(store_, next, &config_, searches, search_limit);
    if (!verdict && !is_known) co_return verdict.error();
    std::set<std::string> known;
    for (const auto& conflict : accepted_.conflicts) known.insert(conflict.change.acknowledgment);
    const auto is_new = [&](const routing::RouteConflict& each) { return !known.contains(each.change.acknowledgment); };
    const bool adds_conflict = verdict && std::ranges::any_of(verdict->conflicts, is_new);
    if (adds_conflict && !is_known) co_return Error{verdict->refusal};
    const bool uses_verdict = verdict && !(adds_conflict && is_compared_);
    auto conflicts = uses_verdict ? verdict->conflicts : accepted_.conflicts;
    // The indexes of the routes can differ from those in an earlier verdict.
    const routing::IndexedRoutes routes(difference->routes);
    for (auto& conflict : conflicts) conflict.change = routing::find_identity_change(conflict.stored, routes);
    auto closed = std::make_shared<proxy::ClosedRoutes>();
    closed->set(std::move(conflicts));
    if (!is_compared_ && !verdict) closed->set(std::nullopt);
    if (auto applied = apply(closed); !applied) co_return applied.error();
    auto warnings = difference->warning_texts(uses_verdict);
    config_ = next;
    closed_ = std::move(closed);
    if (uses_verdict) {
        warnings.merge(accept(std::move(*verdict), searches.is_finished()));
        co_await save();
    }
    co_return warnings;
}

/// Returns the warnings to log. `is_final` is false if a search is unfinished.
std::set<std::string> RouteCheck::accept(RouteVerdict verdict, bool is_final) {
    is_compared_ = true;
    is_final_ = is_final;
    if (!verdict.prevents_readiness) {
        status_ = Result<void, Error>();
    } else if (!status_) {
        status_ = Error{is_final ? "a route change was refused; see the log, or run oncegate check"
                                 : "searching the store for the keys of a changed route"};
    }
    auto warnings = verdict.warnings;
    if (!verdict.refusal.empty())
        warnings.insert(fmt::format("{}refusing the keyed requests that a route change affects{}",
                                    status_ ? "" : "not ready: ",
                                    is_final ? ": " + verdict.refusal : " until the search for its keys has finished"));
    metrics_.route_conflicts = static_cast<int>(verdict.conflicts.size());
    unsaved_ = rows_to_store(verdict);
    accepted_ = std::move(verdict);
    return warnings;
}

Task<void> RouteCheck::save() {
    if (unsaved_.rows.empty()) co_return;
    const auto saved = co_await store_.execute(unsaved_);
    if (!saved) co_return log_.warn_throttled("store", "cannot save the routes: " + saved.error().detail);
    unsaved_.rows.clear();
}

}  // namespace oncegate::server
