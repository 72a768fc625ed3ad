#include "server/route_check.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/co_spawn.hpp>
#include <exception>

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

constexpr auto record_search_limit = 3s;
/// The searches that decide only a warning must not delay a switch-off for long.
constexpr auto warning_search_limit = 1s;
constexpr auto route_check_lock_limit = 24h;

Error comparison_error(const std::string& reason) {
    return Error{"cannot compare the routes with those in the store: " + reason};
}

/// Searches the store for one unexpired record. After `deadline`, it reads only the first page for each route.
Task<Result<SearchResult, Error>> find_records(store::Store& store, const routing::RecordSearch& search,
                                               Clock::time_point deadline) {
    store::ListRecords query;
    query.states = search.states;
    if (!search.needs_queued_event) query.limit = 1;
    query.with_response_heads = false;
    for (const auto& id : search.route_ids) {
        query.route = id;
        do {
            auto page = co_await store.execute(query);
            if (!page) co_return comparison_error(page.error().detail);
            const auto counts = [&](const core::Record& each) {
                return !search.needs_queued_event || each.awaits_delivery;
            };
            if (std::ranges::any_of(page->records, counts)) co_return SearchResult::found;
            query.cursor = std::move(page->next);
            if (!query.cursor.empty() && Clock::now() >= deadline) co_return SearchResult::timed_out;
        } while (!query.cursor.empty());
    }
    co_return SearchResult::none;
}

/// Adds the warnings about switched-off and removed routes to `verdict`. It cannot fail.
///
/// The row of a removed route stays forever, and the search for its keys can read the whole store. An instance
/// therefore considers only the routes of `next` and of its `active` configuration, which is null for `oncegate check`.
Task<void> add_protection_warnings(store::Store& store, const routing::ChangePlan& plan, const config::Config& next,
                                   const config::Config* active, RouteVerdict& verdict) {
    const auto has_route = [](const config::Config& config, const std::string& id) {
        return std::ranges::any_of(config.routes, [&](const config::Route& route) { return route.id() == id; });
    };
    std::vector<routing::RouteIdentity> stored;
    for (const auto& change : plan.changes) {
        if (active == nullptr || has_route(*active, change.stored.id) || has_route(next, change.stored.id))
            stored.push_back(change.stored);
    }
    const auto warnings = routing::protection_warnings(stored, plan.rows, next);
    const auto deadline = Clock::now() + warning_search_limit;
    for (const auto& warning : warnings) {
        Result<SearchResult, Error> result = SearchResult::timed_out;
        if (Clock::now() < deadline) result = co_await find_records(store, warning.search, deadline);
        if (warning.applies(result ? *result : SearchResult::timed_out)) verdict.warnings.insert(warning.text);
    }
}

/// Returns the warnings that follow from the two configurations alone. If `has_searched`, the store has already decided
/// those that depend on records.
std::set<std::string> reload_warnings(const config::Config& active, const config::Config& next, bool has_searched) {
    std::set<std::string> texts;
    for (const auto& warning : routing::protection_warnings(routing::route_identities(active), {}, next)) {
        const bool is_switch_off = warning.condition == routing::ProtectionWarning::Condition::switch_off;
        if (is_switch_off || (!has_searched && warning.applies(SearchResult::timed_out))) texts.insert(warning.text);
    }
    return texts;
}

Task<Result<RouteVerdict, Error>> compare_routes(store::Store& store, const config::Config& next,
                                                 const config::Config* active) {
    const store::ListRoutes list;
    const auto rows = co_await store.execute(list);
    if (!rows) co_return comparison_error(rows.error().detail);
    std::vector<routing::RouteRow> stored;
    for (const auto& row : *rows) stored.emplace_back(row.id, row.settings);
    const auto plan = routing::plan_change(std::move(stored), next);

    const auto deadline = Clock::now() + record_search_limit;
    std::vector<SearchResult> results;
    for (const auto& search : plan.searches) {
        const auto result = co_await find_records(store, search, deadline);
        if (!result) co_return result.error();
        results.push_back(*result);
    }
    auto verdict = routing::decide_change(plan, results);
    co_await add_protection_warnings(store, plan, next, active, verdict);
    co_return verdict;
}

store::PutRoutes rows_to_store(const RouteVerdict& verdict) {
    store::PutRoutes command;
    for (const auto& [id, settings] : verdict.rows) command.rows.push_back({id, settings});
    return command;
}

Task<void> save_verdict(store::Store& store, const config::Config& next, Result<RouteVerdict, Error>& result) {
    auto verdict = co_await compare_routes(store, next, nullptr);
    result = std::move(verdict);
}

/// Runs `context`, to which `store` belongs, until the comparison has ended.
Result<RouteVerdict, Error> compare_blocking(asio::io_context& context, store::Store& store,
                                             const config::Config& next) {
    Result<RouteVerdict, Error> result = comparison_error("the comparison was interrupted");
    asio::co_spawn(context, save_verdict(store, next, result), [&context](const std::exception_ptr& error) {
        context.stop();
        if (error) std::rethrow_exception(error);
    });
    context.run();
    return result;
}

}  // namespace

Result<RouteVerdict, Error> preview_routes(const config::Config& next, std::chrono::milliseconds timeout,
                                           telemetry::Metrics& metrics) {
    try {
        std::unique_ptr<store::Database> database;  // It must outlive the context.
        asio::io_context context(1);
        if (!store::is_postgres(next.store.url)) {
            const auto reader = store::open_sqlite_reader(store::sqlite_path(next.store.url), timeout);
            if (!reader) return comparison_error(reader.error().detail);
            return compare_blocking(context, **reader, next);
        }
        database = store::open_database({next.store.url, next.store.schema, timeout});
        if (const auto usable = database->check(); !usable) return comparison_error(usable.error().message);
        store::BatcherLimits limits;
        limits.operation_timeout = timeout;
        const auto routed = store::make_routed_store(context.get_executor(), *database, limits, metrics);
        return compare_blocking(context, *routed, next);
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
    if (!is_compared_ || !accepted_.conflicts.empty()) {
        auto verdict = co_await compare_routes(store_, config_, &config_);
        if (!verdict && !is_compared_) {
            const Result<void, Error> status = verdict.error();
            if (std::exchange(status_, status) != status) log_.error("not ready: " + status.error().message);
            co_return 250ms;
        }
        if (verdict) closed_->set(verdict->conflicts);
        if (verdict && (!is_compared_ || verdict->refusal != accepted_.refusal ||
                        verdict->prevents_readiness != accepted_.prevents_readiness)) {
            for (const auto& warning : accept(std::move(*verdict))) log_.warning(warning);
        }
    }
    if (is_store_changed_) co_await compare_with_changed_store();
    co_await save();
    if (accepted_.conflicts.empty()) co_return 1s;
    // A refusal ends when the records expire. The search for them must not burden the database.
    co_return std::max<async::Delay>(1s, 10 * (Clock::now() - started));
}

/// Like a reload without changes, this closes no route, because the instance is already serving these keys.
Task<void> RouteCheck::compare_with_changed_store() {
    const auto verdict = co_await compare_routes(store_, config_, &config_);
    if (!verdict) co_return log_.warn_throttled("store", verdict.error().message);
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
    // A new certificate, password, access rule or `mode: off` must not depend on the store or on other instances.
    const auto id_settings = [](const config::Config& source) {
        auto routes = routing::route_identities(source);
        for (auto& route : routes) route.access_rules.clear();
        return routing::encode_identities(routes);
    };
    const bool is_known = std::ranges::includes(id_settings(config_), id_settings(next));
    auto verdict = co_await compare_routes(store_, next, &config_);
    if (!verdict && !is_known) co_return verdict.error();
    const auto is_new = [this](const routing::RouteConflict& conflict) {
        return std::ranges::none_of(accepted_.conflicts, [&](const routing::RouteConflict& known) {
            return known.change.acknowledgment == conflict.change.acknowledgment;
        });
    };
    const bool adds_conflict = verdict && std::ranges::any_of(verdict->conflicts, is_new);
    if (adds_conflict && !is_known) co_return Error{verdict->refusal};
    const bool uses_verdict = verdict && !(adds_conflict && is_compared_);
    auto conflicts = uses_verdict ? verdict->conflicts : accepted_.conflicts;
    // The indexes of the routes can differ from those in an earlier verdict.
    for (auto& conflict : conflicts)
        conflict.change = routing::find_identity_change(conflict.stored, routing::route_identities(next));
    auto closed = std::make_shared<proxy::ClosedRoutes>();
    closed->set(std::move(conflicts));
    if (!is_compared_ && !verdict) closed->set(std::nullopt);
    if (auto applied = apply(closed); !applied) co_return applied.error();
    auto warnings = reload_warnings(config_, next, uses_verdict);
    config_ = next;
    closed_ = std::move(closed);
    if (uses_verdict) {
        warnings.merge(accept(std::move(*verdict)));
        co_await save();
    }
    co_return warnings;
}

/// Returns the warnings to log.
std::set<std::string> RouteCheck::accept(RouteVerdict verdict) {
    is_compared_ = true;
    if (!verdict.prevents_readiness) {
        status_ = Result<void, Error>();
    } else if (!status_) {
        status_ = Error{"a route change was refused; see the log, or run oncegate check"};
    }
    auto warnings = verdict.warnings;
    if (!verdict.refusal.empty())
        warnings.insert(fmt::format("{}refusing the keyed requests that a route change affects: {}",
                                    status_ ? "" : "not ready: ", verdict.refusal));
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
