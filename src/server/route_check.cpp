#include "server/route_check.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <boost/asio/co_spawn.hpp>
#include <exception>

#include "base/clock.hpp"
#include "config/format.hpp"
#include "store/citus/router.hpp"
#include "store/sqlite/database.hpp"

namespace oncegate::server {
namespace {

using namespace std::chrono_literals;
using Clock = base::SteadyClock;

constexpr auto record_search_limit = 3s;
constexpr auto route_check_lock_limit = 24h;
/// The entry of RouteIdentity::settings that marks a route ID that an unready instance has introduced. Without it, the
/// next comparison would mistake a renamed route for a removed one.
constexpr const char* provisional_marker = "provisional";
/// The entry of RouteIdentity::settings that marks a route ID whose earlier records may have another scope.
constexpr const char* reused_marker = "reused";

Error comparison_error(const std::string& reason) {
    return Error{"cannot compare the routes with those in the store: " + reason};
}

/// Returns true if both routes have the same scope, and that scope omits `route`.
bool shares_scope(const config::RouteIdentity& a, const config::RouteIdentity& b) {
    return !a.scope_has_route && a.settings.contains("scope") && b.settings.contains("scope") &&
           a.settings.at("scope") == b.settings.at("scope");
}

/// Returns true if the scope of `stored` omits `route`, and `next` conflicts with it at most in the route ID.
bool keeps_record_ids(config::RouteIdentity stored, const std::vector<config::RouteIdentity>& next) {
    stored.settings.erase("id");
    return !stored.scope_has_route && config::find_identity_change(stored, next).refusal.empty();
}

/// Marks the routes that take the ID of a renamed route, whose records still have that ID.
void mark_reused_ids(std::vector<config::RouteIdentity>& routes, const store::ListRoutes::Output& rows) {
    for (const auto& row : rows) {
        const auto stored = config::decode_identities(row.id, row.settings);
        for (auto& route : routes) {
            if (route.id != row.id) continue;
            const auto leaves_records = [&](const config::RouteIdentity& each) {
                return each.settings.contains(reused_marker) ||
                       (!shares_scope(each, route) && keeps_record_ids(each, routes));
            };
            if (stored.empty() || std::ranges::any_of(stored, leaves_records))
                route.settings.emplace(reused_marker, "true");
        }
    }
}

/// Adds the access rules of `stored` that a new or changed route with its scope lacks. That route finds the records
/// even if it matches other requests. If `stored` is still configured with a rule, loading has compared the routes.
void add_lost_access_rules(std::set<std::string>& lost, const config::RouteIdentity& stored,
                           const std::vector<config::RouteIdentity>& routes, const store::ListRoutes::Output& rows) {
    for (const auto& rule : stored.access_rules) {
        const auto keeps_rule = [&](const config::RouteIdentity& route) {
            return route.id == stored.id && shares_scope(stored, route) && route.access_rules.contains(rule);
        };
        if (stored.scope_has_route || std::ranges::any_of(routes, keeps_rule)) continue;
        auto changed = config::encode_identities(routes);
        for (const auto& row : rows) {
            if (changed.contains(row.id) && changed.at(row.id) == row.settings) changed.erase(row.id);
        }
        for (const auto& route : routes) {
            if (changed.contains(route.id) && shares_scope(stored, route) && !route.access_rules.contains(rule))
                lost.insert(rule);
        }
    }
}

/// Returns the states in which a record of `stored` prevents the change to `next`.
std::vector<core::State> conflicting_states(const config::RouteIdentity& stored,
                                            const std::vector<config::RouteIdentity>& next) {
    using core::State;
    // The completer needs the ID only for unfinished requests. The ordering of `delivery: async` also depends on it.
    if (stored.settings.contains("completer") && keeps_record_ids(stored, next))
        return {State::in_flight, State::unknown};
    std::vector states{State::in_flight, State::unknown, State::completed, State::not_replayable};
    if (stored.keeps_tombstones) states.push_back(State::tombstone);
    return states;
}

/// Returns the IDs of the routes whose records `route` can use and `next` cannot. An empty ID stands for all routes.
std::set<std::string> record_writers(const config::RouteIdentity& route, const auto& rows,
                                     const std::vector<config::RouteIdentity>& next) {
    if (!route.settings.contains("scope")) return {std::string()};
    if (route.scope_has_route) return {route.id};
    // An ID that is not part of the scope concerns only the requests that the route itself has stored.
    if (keeps_record_ids(route, next)) return {route.id};
    const auto may_share = [&](const config::RouteIdentity& other) {
        return !other.settings.contains("scope") || other.settings.contains(reused_marker) ||
               shares_scope(route, other);
    };
    std::set<std::string> ids;
    for (const auto& row : rows) {
        const auto others = config::decode_identities(row.id, row.settings);
        if (others.empty() || std::ranges::any_of(others, may_share)) ids.insert(row.id);
    }
    return ids;
}

/// Returns "has" or "may have" if `writers` have unexpired records in `states` or the search reaches `deadline`, and
/// otherwise an empty string.
Task<Result<std::string_view, Error>> find_records(store::Store& store, const std::vector<core::State>& states,
                                                   const std::set<std::string>& writers, Clock::time_point deadline) {
    store::ListRecords query;
    query.states = states;
    query.limit = 1;
    query.with_response_heads = false;
    for (const auto& writer : writers) {
        query.route = writer;
        do {
            auto page = co_await store.execute(query);
            if (!page) co_return comparison_error(page.error().detail);
            if (!page->records.empty()) co_return std::string_view("has");
            query.cursor = std::move(page->next);
            if (!query.cursor.empty() && Clock::now() >= deadline) co_return std::string_view("may have");
        } while (!query.cursor.empty());
    }
    co_return std::string_view();
}

/// Returns the IDs of the stored routes, except for those that only an unready instance has stored.
std::set<std::string> established_ids(const store::ListRoutes::Output& rows) {
    std::set<std::string> ids;
    for (const auto& row : rows) {
        for (const auto& route : config::decode_identities(row.id, row.settings)) {
            if (!route.settings.contains(provisional_marker)) ids.insert(row.id);
        }
    }
    return ids;
}

/// Returns true if the stored route is gone and its requests use routes that existed before. The requests of a renamed
/// route use a new ID instead.
bool is_removal(const config::RouteConflict& conflict, const std::vector<config::RouteIdentity>& routes,
                const std::set<std::string>& established) {
    const auto existed = [&](std::size_t index) { return established.contains(routes[index].id); };
    return std::ranges::count(routes, conflict.stored.id, &config::RouteIdentity::id) == 0 &&
           std::ranges::all_of(conflict.change.routes, existed);
}

/// Empties the rows of the routes whose records now belong to `routes`, so that later changes are not compared with
/// them. If all of `routes` are new, the rows may be those of another service, which the store cannot determine.
void retire_superseded(RouteVerdict& verdict, const store::ListRoutes::Output& rows,
                       const std::vector<config::RouteIdentity>& routes) {
    const auto established = established_ids(rows);
    const bool are_new = std::ranges::none_of(routes, [&](const auto& each) { return established.contains(each.id); });
    const auto is_superseded = [&](const config::RouteIdentity& stored) {
        return config::find_identity_change(stored, routes).is_superseded;
    };
    for (const auto& row : rows) {
        const auto stored = config::decode_identities(row.id, row.settings);
        if (stored.empty() || !std::ranges::all_of(stored, is_superseded)) continue;
        verdict.rows.try_emplace(row.id, "[]");
        if (!are_new) continue;
        verdict.warnings.insert(
            fmt::format("these routes use the keys of the stored route '{}'; that is correct after a rename, but "
                        "another service needs its own store.schema",
                        row.id));
    }
}

/// Decides whether the conflicts of `verdict` prevent readiness. If they do, the previous configuration probably stays
/// in service and must remain compatible with the store, so the `permitted` changes become conflicts too.
void decide_readiness(RouteVerdict& verdict, std::vector<config::RouteIdentity>& routes,
                      const proxy::ClosedRoutes::Conflicts& permitted, const std::set<std::string>& established) {
    verdict.prevents_readiness = std::ranges::any_of(
        verdict.conflicts, [&](const auto& conflict) { return !is_removal(conflict, routes, established); });
    if (!verdict.prevents_readiness) return;
    verdict.conflicts.insert(verdict.conflicts.end(), permitted.begin(), permitted.end());
    for (auto& route : routes) {
        if (!established.contains(route.id)) route.settings.emplace(provisional_marker, "true");
    }
}

/// Names the requests to which a refusal is limited, or returns an empty string if it concerns the whole stored route.
std::string describe_extent(const config::RouteIdentity& stored, const config::IdentityChange& change,
                            const config::Config& next) {
    const auto pattern = [](const http::RouteMatch& match) {
        return match.host + match.path.value_or(http::PathPattern()).text();
    };
    std::set<std::string> affected;
    for (const auto index : change.routes) affected.insert(pattern(next.routes[index].match));
    if (!change.keeps_other_keys || affected.contains(pattern(stored.match))) return {};
    return fmt::format("; only the keys that route '{}' recorded for {} are affected", stored.id,
                       fmt::join(affected, ", "));
}

Task<Result<RouteVerdict, Error>> compare_routes(store::Store& store, const config::Config& next) {
    const store::ListRoutes list;
    const auto rows = co_await store.execute(list);
    if (!rows) co_return comparison_error(rows.error().detail);
    const auto deadline = Clock::now() + record_search_limit;
    auto routes = config::route_identities(next);
    mark_reused_ids(routes, *rows);
    RouteVerdict verdict;
    std::vector<config::RouteIdentity> compatible;
    proxy::ClosedRoutes::Conflicts permitted;  // These changes are acknowledged or affect no records.
    std::set<std::string> conflicts, entries, changed, suspended, abandoned;
    for (const auto& row : *rows) {
        for (const auto& stored : config::decode_identities(row.id, row.settings)) {
            auto change = config::find_identity_change(stored, routes);
            add_lost_access_rules(change.lost_access_rules, stored, routes, *rows);
            if (!change.refusal.empty() || !change.warning.empty()) changed.insert(row.id);
            if (change.is_suspended) suspended.insert(row.id);
            if (!change.warning.empty()) {
                verdict.warnings.insert(fmt::format("route '{}' has changed: {}", row.id, change.warning));
            }
            for (const auto& rule : change.lost_access_rules) {
                verdict.warnings.insert(fmt::format(
                    "route '{}' has removed or changed {}; other callers may receive replays of its existing keys",
                    row.id, rule));
            }
            if (change.refusal.empty()) {
                compatible.push_back(stored);
                continue;
            }
            if (next.store.abandon_keys.contains(change.acknowledgment)) {
                abandoned.insert(
                    fmt::format("store.abandon_keys permits the change {}; retries of the affected keys execute again",
                                change.acknowledgment));
                permitted.push_back({stored, change});
                continue;
            }
            const auto writers = record_writers(stored, *rows, routes);
            const auto states = conflicting_states(stored, routes);
            const auto found = co_await find_records(store, states, writers, deadline);
            if (!found) co_return found.error();
            if (found->empty()) {
                permitted.push_back({stored, change});
                continue;
            }
            conflicts.insert(fmt::format("route '{}' {} unexpired keys, and {}{}", row.id, *found, change.refusal,
                                         describe_extent(stored, change, next)));
            entries.insert(change.acknowledgment);
            verdict.conflicts.push_back({stored, change});
        }
    }
    decide_readiness(verdict, routes, permitted, established_ids(*rows));
    if (!verdict.prevents_readiness) verdict.warnings.merge(abandoned);
    verdict.rows = config::encode_identities(config::identities_to_store(routes, verdict.conflicts, compatible));
    // The stored settings must still apply when the suspended requests are protected again.
    for (const auto& id : suspended) {
        if (!changed.contains(id)) verdict.rows.erase(id);
    }
    // An empty row replaces that of a route that was renamed or has lost its policy.
    for (const auto& id : changed) verdict.rows.try_emplace(id, "[]");
    if (conflicts.empty() && suspended.empty()) retire_superseded(verdict, *rows, routes);
    // An unreadable row may belong to a later version.
    for (const auto& conflict : verdict.conflicts) {
        if (conflict.stored.settings.empty()) verdict.rows.erase(conflict.stored.id);
    }
    if (conflicts.empty()) co_return verdict;
    verdict.refusal = fmt::format(
        "{0}; restore the previous settings, or retries of the affected keys would execute again; to accept that with "
        "store.abandon_keys, add 'abandon_keys: {1}' to the store section "
        "(for oncegate proxy: --set 'store.abandon_keys={1}')",
        fmt::join(conflicts, "; "), config::yaml_text(std::vector(entries.begin(), entries.end())));
    co_return verdict;
}

Task<void> save_verdict(store::Store& store, const config::Config& next, Result<RouteVerdict, Error>& result) {
    auto verdict = co_await compare_routes(store, next);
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
        auto verdict = co_await compare_routes(store_, config_);
        if (!verdict && !is_compared_) {
            const Result<void, Error> status = verdict.error();
            if (std::exchange(status_, status) != status) log_.error("not ready: " + status.error().message);
            co_return 250ms;
        }
        if (verdict) closed_->set(verdict->conflicts);
        if (verdict && (!is_compared_ || verdict->refusal != accepted_.refusal ||
                        verdict->prevents_readiness != accepted_.prevents_readiness))
            accept(std::move(*verdict));
    }
    co_await save();
    if (accepted_.conflicts.empty()) co_return 1s;
    // A refusal ends when the records expire. The search for them must not burden the database.
    co_return std::max<async::Delay>(1s, 10 * (Clock::now() - started));
}

Task<Result<void, Error>> RouteCheck::replace(const config::Config& next, const Apply& apply) {
    const auto permit = co_await lock_.acquire(route_check_lock_limit);
    // A new certificate, password, access rule or `mode: off` must not depend on the store or on other instances.
    const auto id_settings = [](const config::Config& source) {
        auto routes = config::route_identities(source);
        for (auto& route : routes) route.access_rules.clear();
        return config::encode_identities(routes);
    };
    const bool is_known = std::ranges::includes(id_settings(config_), id_settings(next));
    auto verdict = co_await compare_routes(store_, next);
    if (!verdict && !is_known) co_return verdict.error();
    const auto is_new = [this](const config::RouteConflict& conflict) {
        return std::ranges::none_of(accepted_.conflicts, [&](const config::RouteConflict& known) {
            return known.change.acknowledgment == conflict.change.acknowledgment;
        });
    };
    const bool adds_conflict = verdict && std::ranges::any_of(verdict->conflicts, is_new);
    if (adds_conflict && !is_known) co_return Error{verdict->refusal};
    const bool uses_verdict = verdict && !(adds_conflict && is_compared_);
    auto conflicts = uses_verdict ? verdict->conflicts : accepted_.conflicts;
    // The indexes of the routes can differ from those in an earlier verdict.
    for (auto& conflict : conflicts)
        conflict.change = config::find_identity_change(conflict.stored, config::route_identities(next));
    auto closed = std::make_shared<proxy::ClosedRoutes>();
    closed->set(std::move(conflicts));
    if (!is_compared_ && !verdict) closed->set(std::nullopt);
    if (auto applied = apply(closed); !applied) co_return applied;
    config_ = next;
    closed_ = std::move(closed);
    if (uses_verdict) {
        accept(std::move(*verdict));
        co_await save();
    }
    co_return Result<void, Error>();
}

void RouteCheck::accept(RouteVerdict verdict) {
    is_compared_ = true;
    if (!verdict.prevents_readiness) {
        status_ = Result<void, Error>();
    } else if (!status_) {
        status_ = Error{"a route change was refused; see the log, or run oncegate check"};
    }
    for (const auto& warning : verdict.warnings) log_.warning(warning);
    if (!verdict.refusal.empty())
        log_.warning(fmt::format("{}refusing the keyed requests that a route change affects: {}",
                                 status_ ? "" : "not ready: ", verdict.refusal));
    metrics_.route_conflicts = static_cast<int>(verdict.conflicts.size());
    unsaved_.rows.clear();
    for (const auto& [id, settings] : verdict.rows) unsaved_.rows.push_back({id, settings});
    accepted_ = std::move(verdict);
}

Task<void> RouteCheck::save() {
    if (unsaved_.rows.empty()) co_return;
    const auto saved = co_await store_.execute(unsaved_);
    if (!saved) co_return log_.warn_throttled("store", "cannot save the routes: " + saved.error().detail);
    unsaved_.rows.clear();
}

}  // namespace oncegate::server
