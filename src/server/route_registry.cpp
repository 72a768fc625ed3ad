#include "server/route_registry.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <random>
#include <ranges>

#include "async/with_timeout.hpp"
#include "base/crypto/hash.hpp"
#include "config/format.hpp"
#include "telemetry/trace_context.hpp"

namespace oncegate::server {
namespace {

using GateState = proxy::RouteGate::State;

constexpr std::chrono::milliseconds renewal_interval{2'000};
/// An instance that has not renewed its row for this long is considered stopped.
constexpr std::chrono::milliseconds instance_lease{10'000};
/// The minimum time between two comparisons of an instance that is not ready.
constexpr std::chrono::milliseconds comparison_interval{250};
constexpr std::chrono::milliseconds record_search_limit{3'000};
constexpr std::chrono::milliseconds deregistration_limit{1'000};
constexpr std::chrono::hours registry_lock_limit{24};
/// Replaces a stored acknowledgment whose rollout has ended. An empty value would not replace it (StoredRoute::merge).
constexpr std::string_view withdrawn = "withdrawn";

std::string short_hash(std::string_view text, std::size_t digits) {
    base::Sha256 hash;
    hash.update(text);
    return base::to_hex(hash.finish()).substr(0, digits);
}

/// Returns the entry of `store.abandon_keys` that acknowledges exactly this change of this revision of the row. It does
/// not depend on the database, so one entry serves all replicas that have their own SQLite files.
std::string acknowledgment(const store::StoredRoute& row, const config::IdentityChange& change) {
    return fmt::format("{}@{}", row.route,
                       short_hash(fmt::format("{} {} {}", row.id, row.revision, change.description), 12));
}

std::string refusal_message(const std::set<std::string>& conflicts, const std::set<std::string>& entries) {
    if (conflicts.empty()) return {};
    return fmt::format(
        "{0}; retries would execute again; to accept that with store.abandon_keys, add 'abandon_keys: {1}' to the "
        "store section (for oncegate proxy: --set 'store.abandon_keys={1}')",
        fmt::join(conflicts, "; "), config::yaml_text(std::vector(entries.begin(), entries.end())));
}

void merge_row(std::map<std::string, store::StoredRoute>& rows, const store::StoredRoute& row) {
    rows.try_emplace(row.id, row).first->second.merge(row);
}

bool contains_rows(const std::map<std::string, store::StoredRoute>& all,
                   const std::map<std::string, store::StoredRoute>& rows) {
    return std::ranges::all_of(rows, [&](const auto& entry) { return all.contains(entry.first); });
}

bool is_refused(const proxy::RouteGate& gate) { return gate.state == GateState::refused; }

Error comparison_error(const store::StoreError& error) {
    return Error{"cannot compare the routes with those in the store: " + error.detail};
}

}  // namespace

RouteRegistry::Routes::Routes(const config::Config& config, std::shared_ptr<proxy::RouteGates> route_gates)
    : identities(config::route_identities(config)),
      abandon_keys(config.store.abandon_keys),
      gates(std::move(route_gates)) {
    for (std::size_t index = 0; index < identities.size(); ++index) {
        if (identities[index].mode.value_or(core::Mode::enforce) == core::Mode::enforce)
            (*gates)[index].state = GateState::unchecked;
        if (!identities[index].protects_keys()) continue;
        auto& row = rows[index];
        row.route = identities[index].id;
        row.settings = config::encode_identity(identities[index]);
        row.id = short_hash(row.settings, 32);
    }
}

RouteRegistry::Rows RouteRegistry::Routes::rows_except(const std::set<std::size_t>& excluded) const {
    Rows selected;
    for (const auto& [index, row] : rows) {
        if (!excluded.contains(index)) selected.emplace(row.id, row);
    }
    return selected;
}

RouteRegistry::RouteRegistry(const Executor& executor, store::Store& store, const proxy::ConfigSnapshot& snapshot,
                             telemetry::Logger& log)
    : store_(store),
      log_(log),
      name_(telemetry::random_hex(16)),
      store_timeout_(snapshot.config().store.timeout),
      is_only_instance_(snapshot.config().store.url.starts_with("sqlite:")),
      lock_(executor, 1),
      routes_(snapshot.config(), snapshot.gates()) {}

void RouteRegistry::start(async::Services& services, std::function<bool()> store_is_up) {
    auto step = [this, is_up = std::move(store_is_up)] { return refresh_if(is_up()); };
    services.every("route registry", renewal_interval, std::move(step),
                   {.first_delay = status_ ? renewal_interval : comparison_interval});
}

Task<async::NextStep> RouteRegistry::refresh_if(bool store_is_up) {
    if (!store_is_up) co_return comparison_interval / 5;
    co_await refresh();
    if (status_) co_return renewal_interval;
    // Two instances that withdrew because of each other must not try again at the same time.
    std::random_device random;
    co_return comparison_interval* std::uniform_int_distribution<int>(1, 4)(random);
}

Task<void> RouteRegistry::refresh() {
    const auto permit = co_await lock_.acquire(registry_lock_limit);
    if (stopped_) co_return;
    if (!status_) co_return co_await admit();
    const auto listing = co_await synchronize();
    if (!listing) co_return log_.warn_throttled("store", listing.error().message);
    co_await remove_obsolete_row(*listing);
}

Task<void> RouteRegistry::admit() {
    const auto verdict = co_await reserve(routes_, Rows(), true);
    if (verdict && verdict->refusal.empty()) {
        accept(verdict->acknowledged);
        if (!pending_.empty()) co_await synchronize();
        co_return;
    }
    const Result<void, Error> status = verdict ? Error{verdict->refusal} : verdict.error();
    if (std::exchange(status_, status) != status) log_.error("not ready: " + status.error().message);
    for (std::size_t index = 0; verdict && index < routes_.gates->size(); ++index)
        (*routes_.gates)[index].state = verdict->affected.contains(index) ? GateState::refused : GateState::open;
}

/// Opens all routes of the current configuration, which has no conflict.
void RouteRegistry::accept(const Rows& acknowledged) {
    if (std::ranges::any_of(*routes_.gates, is_refused)) log_.info("the routes no longer conflict with the store");
    for (auto& gate : *routes_.gates) gate.state = GateState::open;
    status_ = Result<void, Error>();
    for (const auto& row : std::views::values(acknowledged)) {
        log_.warning(fmt::format("applied {} from store.abandon_keys; retries of the affected keys execute again",
                                 row.acknowledged));
        merge_row(pending_, row);
    }
}

Task<Result<void, Error>> RouteRegistry::replace(const config::Config& next, const Apply& apply) {
    const auto permit = co_await lock_.acquire(registry_lock_limit);
    if (stopped_) co_return Error{"the process is stopping"};
    Routes routes(next, std::make_shared<proxy::RouteGates>(next.routes.size()));
    const auto is_same = [](const config::RouteIdentity& a, const config::RouteIdentity& b) {
        return a.mode == b.mode && config::encode_identity(a) == config::encode_identity(b);
    };
    // A new certificate or password must not depend on the store or on what other instances have changed.
    if (status_ && std::ranges::equal(routes.identities, routes_.identities, is_same)) {
        routes_.abandon_keys = routes.abandon_keys;
        co_return apply(routes_.gates);
    }

    const auto before = served_;
    auto result = co_await replace_changed(std::move(routes), apply);
    served_ = result ? routes_.rows_except({}) : before;
    if (!status_ && result) served_.clear();
    if (Clock::now() - last_contact_ < record_search_limit) co_await synchronize();
    co_return result;
}

Task<Result<void, Error>> RouteRegistry::replace_changed(Routes next, const Apply& apply) {
    const auto verdict = co_await reserve(next, served_, false);
    if (verdict && !verdict->refusal.empty()) co_return Error{verdict->refusal};
    if (!verdict) {
        last_contact_ = {};
        if (const auto safe = check_without_store(next); !safe)
            co_return Error{fmt::format("{}; {}", safe.error().message, verdict.error().message)};
    }
    if (verdict || status_) {
        for (auto& gate : *next.gates) gate.state = GateState::open;
    } else if (std::ranges::any_of(*routes_.gates, is_refused)) {
        // The conflict may still exist, and it can affect any route that is not turned off.
        for (auto& gate : *next.gates) {
            if (!gate.is_open()) gate.state = GateState::refused;
        }
    }
    const std::set<std::string> none;
    auto result = activate(std::move(next), verdict ? verdict->unused : none, apply);
    if (result && verdict) accept(verdict->acknowledged);
    co_return result;
}

/// Succeeds if `next` keeps the records of the current routes usable and has only settings that these already have.
Result<void, Error> RouteRegistry::check_without_store(const Routes& next) const {
    for (const auto& [index, row] : routes_.rows) {
        if (const auto change = config::find_identity_change(routes_.identities[index], next.identities))
            return Error{fmt::format("route '{}' may have unexpired keys, and {}", row.route, change->reason)};
    }
    const auto current = routes_.rows_except({});
    for (const auto& row : std::views::values(next.rows)) {
        if (!current.contains(row.id)) return Error{fmt::format("route '{}' is new or has changed", row.route)};
    }
    return {};
}

/// Applies `next`. The current routes whose rows are in `unused` were accepted only because they had no records, so
/// their gates close first. A request that is still uploading its body then cannot write a record that nobody finds.
Result<void, Error> RouteRegistry::activate(Routes next, const std::set<std::string>& unused, const Apply& apply) {
    std::vector<proxy::RouteGate*> closed;
    Result<void, Error> result;
    const auto close_unused = [&](const Routes& routes) {
        for (const auto& [index, row] : routes.rows) {
            auto& gate = (*routes.gates)[index];
            if (!unused.contains(row.id) || !gate.is_open()) continue;
            gate.state = GateState::unchecked;
            closed.push_back(&gate);
            if (gate.used) result = Error{fmt::format("route '{}' has just received a key; reload again", row.route)};
        }
    };
    close_unused(routes_);
    std::ranges::for_each(retired_, close_unused);
    if (result) result = apply(next.gates);
    if (result) {
        retired_.push_back(std::exchange(routes_, std::move(next)));
    } else {
        for (auto* gate : closed) gate->state = GateState::open;
    }
    return result;
}

/// Compares `next` with the store, registers its routes in addition to `kept`, and compares again. Of two instances
/// that do this concurrently, at least one sees the other. With `partly`, a refusal leaves the unaffected routes
/// registered. Without it, the caller must restore `served_` after a refusal.
Task<Result<RouteRegistry::Verdict, Error>> RouteRegistry::reserve(const Routes& next, Rows kept, bool partly) {
    for (;;) {
        auto verdict = co_await compare(next);
        if (!verdict || (!verdict->refusal.empty() && !partly)) co_return verdict;
        auto wanted = next.rows_except(verdict->affected);
        wanted.insert(kept.begin(), kept.end());
        const bool is_registered = contains_rows(served_, wanted);
        const bool withdraws = !contains_rows(wanted, served_);
        served_ = std::move(wanted);
        if (!is_registered) continue;
        if (withdraws) co_await synchronize();
        co_return verdict;
    }
}

Task<Result<RouteRegistry::Verdict, Error>> RouteRegistry::compare(const Routes& next) {
    if (const auto updated = co_await synchronize(); !updated) co_return updated.error();
    const store::ListRoutes list;
    const auto listing = co_await store_.execute(list);
    if (!listing) co_return comparison_error(listing.error());
    const auto deadline = Clock::now() + record_search_limit;
    const auto own = next.rows_except({});
    Verdict verdict;
    std::set<std::string> conflicts;
    std::set<std::string> entries;
    for (const auto& row : listing->routes) {
        if (own.contains(row.id)) continue;
        const auto change =
            config::find_identity_change(config::decode_identity(row.route, row.settings), next.identities);
        if (!change) continue;
        const auto entry = acknowledgment(row, *change);
        if (row.acknowledged == entry) continue;
        const auto is_other_user = [&](const auto& other) { return other.name != name_ && other.serves(row); };
        if (next.abandon_keys.contains(entry)) {
            verdict.acknowledged.emplace(row.id, row).first->second.acknowledged = entry;
        } else if (std::ranges::any_of(listing->instances, is_other_user)) {
            conflicts.insert(
                fmt::format("route '{}' is in use on another instance, and {}", row.route, change->reason));
        } else {
            const auto found = co_await find_records(row, deadline);
            if (!found) co_return found.error();
            if (*found == Found::no) {
                verdict.unused.insert(row.id);
                continue;
            }
            conflicts.insert(fmt::format("route '{}' {} unexpired keys, and {}", row.route,
                                         *found == Found::yes ? "has" : "may have", change->reason));
        }
        entries.insert(entry);
        verdict.affected.insert(change->routes.begin(), change->routes.end());
    }
    verdict.refusal = refusal_message(conflicts, entries);
    if (conflicts.empty()) verdict.affected.clear();
    // A refused instance registers no new version of a stored route, which could block the live configuration.
    for (const auto& [index, row] : next.rows) {
        if (!conflicts.empty() && std::ranges::count(listing->routes, row.id, &store::StoredRoute::id) == 0 &&
            std::ranges::count(listing->routes, row.route, &store::StoredRoute::route) > 0)
            verdict.affected.insert(index);
    }
    co_return verdict;
}

/// Reads at least one page of the records that were created while the row was in use, newest first.
Task<Result<RouteRegistry::Found, Error>> RouteRegistry::find_records(const store::StoredRoute& row,
                                                                      Clock::time_point deadline) {
    if (row.last_used_ms < row.first_used_ms) co_return Found::no;
    const auto identity = config::decode_identity(row.route, row.settings);
    auto& search = searches_[row.id];
    if (search.last_used_ms != row.last_used_ms) search = Search{row.last_used_ms, {}};
    store::ListRecords query;
    query.states = {core::State::in_flight, core::State::unknown, core::State::completed, core::State::not_replayable};
    if (identity.keeps_tombstones) query.states.push_back(core::State::tombstone);
    if (identity.scope_has_route) query.route = row.route;
    query.limit = 1;
    query.with_response_heads = false;
    query.created_from_ms = row.first_used_ms;
    query.created_until_ms = row.last_used_ms + 1;
    do {
        query.cursor = search.cursor;
        auto page = co_await store_.execute(query);
        if (!page) co_return comparison_error(page.error());
        // The cursor stays before the record or the last page, so the next call does not read the earlier pages again.
        if (!page->records.empty()) co_return Found::yes;
        if (page->next.empty()) co_return Found::no;
        search.cursor = std::move(page->next);
    } while (Clock::now() < deadline);
    co_return Found::unfinished;
}

/// Stores what this instance serves and has used, and removes stopped instances. Returns the state before the update.
Task<Result<RouteRegistry::Listing, Error>> RouteRegistry::synchronize() {
    collect_use();  // This precedes the listing, whose time is therefore later than the creation of the records.
    const store::ListRoutes list;
    auto listing = co_await store_.execute(list);
    if (!listing) co_return comparison_error(listing.error());
    const auto now = Clock::now();
    if (now - std::exchange(last_contact_, now) > instance_lease / 2) in_contact_since_ = now;
    const auto update = make_update(*listing);
    if (!update.merge.empty() || update.put_instance || !update.delete_instances.empty()) {
        const auto updated = co_await store_.execute(update);
        if (!updated) co_return comparison_error(updated.error());
    }
    if (!written_ids_.empty()) report_lapse(*listing);
    written_ids_.clear();
    for (const auto& id : std::views::keys(served_)) written_ids_.insert(id);
    used_.clear();
    pending_.clear();
    renewed_ms_ = listing->now_ms;
    std::erase_if(searches_, [&](const auto& search) {
        return std::ranges::count(listing->routes, search.first, &store::StoredRoute::id) == 0;
    });
    co_return std::move(*listing);
}

void RouteRegistry::collect_use() {
    const auto collect = [this](const Routes& routes) {
        const bool is_finished = routes.gates.use_count() == 1;
        for (const auto& [index, row] : routes.rows) {
            if ((*routes.gates)[index].used.exchange(false)) used_.emplace(row.id, row);
        }
        return is_finished;
    };
    collect(routes_);
    std::erase_if(retired_, collect);
}

store::UpdateRoutes RouteRegistry::make_update(const Listing& listing) {
    store::UpdateRoutes update;
    auto rows = pending_;
    // A claim is reported when its result arrives, which is up to one store timeout after the record was created.
    const auto add_use = [&](store::StoredRoute row, std::int64_t since_ms) {
        row.first_used_ms = since_ms - store_timeout_.count() - listing.clock_skew_ms;
        row.last_used_ms = listing.now_ms + listing.clock_skew_ms;
        merge_row(rows, row);
    };
    for (const auto& row : std::views::values(used_)) add_use(row, renewed_ms_);

    // After an outage of the store, the other instances get a full lease to renew their rows.
    const bool could_renew = Clock::now() - in_contact_since_ > instance_lease;
    store::StoredInstance stored_self;
    for (const auto& instance : listing.instances) {
        if (instance.name == name_) {
            stored_self = instance;
        } else if (is_only_instance_ ||
                   (could_renew && listing.now_ms - instance.renewed_ms > instance_lease.count())) {
            // The instance crashed, so it may have written records that it did not report.
            for (const auto& row : listing.routes) {
                if (instance.serves(row)) add_use(row, instance.renewed_ms);
            }
            update.delete_instances.push_back(instance);
        }
    }
    for (auto row : std::views::values(served_)) {
        const auto stored = std::ranges::find(listing.routes, row.id, &store::StoredRoute::id);
        if (stored != listing.routes.end()) {
            if (stored->acknowledged.empty()) continue;
            // After a rollback or an aborted rollout, the acknowledgment must not cover the records that follow.
            const auto serves_row = [&](const auto& instance) { return instance.serves(*stored); };
            if (!written_ids_.contains(row.id)) {
                row.revision = stored->revision + 1;
            } else if (stored->acknowledged != withdrawn && std::ranges::all_of(listing.instances, serves_row)) {
                row.revision = stored->revision;
                row.acknowledged = withdrawn;
            } else {
                continue;
            }
        }
        merge_row(rows, row);
    }
    for (auto& row : std::views::values(rows)) update.merge.push_back(std::move(row));

    const store::StoredInstance self{name_, fmt::format("{}", fmt::join(std::views::keys(served_), " ")),
                                     listing.now_ms};
    if (served_.empty()) {
        if (!stored_self.name.empty()) update.delete_instances.push_back(stored_self);
    } else if (!is_only_instance_ || !update.merge.empty() || self.settings_ids != stored_self.settings_ids) {
        update.put_instance = self;
    }
    return update;
}

/// Logs the conflicts with instances that started while this one was considered stopped, for example during a pause.
void RouteRegistry::report_lapse(const Listing& listing) {
    if (std::ranges::count(listing.instances, name_, &store::StoredInstance::name) > 0) return;
    for (const auto& row : listing.routes) {
        if (std::ranges::none_of(listing.instances, [&](const auto& other) { return other.serves(row); })) continue;
        const auto change =
            config::find_identity_change(config::decode_identity(row.route, row.settings), routes_.identities);
        if (!change) continue;
        log_.error(
            fmt::format("another instance serves route '{}' with other settings, so retries may execute again; "
                        "on this instance, {}",
                        row.route, change->reason));
    }
}

/// Reads one page of records for one of the rows that no instance serves, and deletes the row if it has no records.
Task<void> RouteRegistry::remove_obsolete_row(const Listing& listing) {
    std::vector<const store::StoredRoute*> candidates;
    std::set<std::string> served_routes;
    for (const auto& row : listing.routes) {
        if (std::ranges::any_of(listing.instances, [&](const auto& instance) { return instance.serves(row); })) {
            served_routes.insert(row.route);
        } else if (!routes_.abandon_keys.contains(row.acknowledged)) {
            // Deleting a row resets its revision, after which an entry that is still configured would apply again.
            candidates.push_back(&row);
        }
    }
    if (candidates.empty()) co_return;
    const auto& row = *candidates[cleanup_turn_++ % candidates.size()];
    const auto found = co_await find_records(row, Clock::now());
    if (found && *found == Found::no) {
        store::UpdateRoutes update;
        update.delete_route = row;
        co_await store_.execute(std::move(update));
    } else if (found && *found == Found::yes && row.acknowledged.empty() && !served_routes.contains(row.route) &&
               std::ranges::count(routes_.identities, row.route, &config::RouteIdentity::id) == 0 &&
               reported_.insert(row.route).second) {
        log_.warning(fmt::format("route '{}' has unexpired keys, but no running instance has that route", row.route));
    }
}

Task<void> RouteRegistry::stop() {
    const auto permit = co_await lock_.acquire(deregistration_limit);
    stopped_ = true;
    if (!permit) co_return;
    served_.clear();
    co_await async::with_timeout(deregistration_limit, synchronize());
}

}  // namespace oncegate::server
