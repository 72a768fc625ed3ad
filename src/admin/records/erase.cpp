// The endpoint that deletes records in bulk, for example to remove the data of one customer.

#include <algorithm>
#include <boost/asio/this_coro.hpp>
#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <chrono>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>
#include "admin/endpoints.hpp"
#include "admin/records/audit.hpp"
#include "admin/records/filter.hpp"
#include "admin/records/json.hpp"
#include "admin/records/lookup.hpp"
#include "admin/records/page_size.hpp"
#include "admin/records/routes.hpp"
#include "async/task_set.hpp"
#include "base/clock.hpp"
#include "base/text/ascii.hpp"
#include "base/text/time.hpp"
#include "core/credentials/binding.hpp"
#include "idempotency/conflict/guard_removal.hpp"

namespace oncegate::admin {

namespace json = boost::json;

namespace {

/// The records of a page are deleted concurrently, so that the store can commit them in one batch.
constexpr std::size_t max_page_matches = 100;
/// A page can be this large if few of its records belong to the target.
constexpr std::size_t max_erase_page_size = 1600;
/// The number of records that the response to a dry run shows.
constexpr std::size_t max_previewed_records = 100;

/// After this time, the endpoint returns a cursor and the client continues with another request.
constexpr std::chrono::milliseconds erase_time_limit{5'000};

/// The records of random keys are stored in a scope that all callers share (see core::shared_scope()). An erasure scans
/// that scope after the caller's own, and its cursor then starts with this character.
constexpr char shared_scope_mark = '+';

struct EraseTarget {
    RecordRoutes routes;
    std::string route_name{};
    std::string route_id{};
    std::optional<core::ScopePrefix> owner{};   ///< Set to erase one scope.
    std::optional<core::ScopePrefix> shared{};  ///< The shared scope, if it differs from `owner`.
    bool is_dry_run = false;
};

/// Where an erasure continues. The API encodes it as `UNTIL_MS:CURSOR`, so that all its requests have the same limit.
struct ErasePosition {
    /// Only records that were created before this time are erased. A later record belongs to a request that began after
    /// the erasure, and whose retry must not execute again.
    std::int64_t until_ms = 0;
    std::string cursor{};  ///< Empty at the start and at the end.
};

struct EraseProgress {
    std::size_t erased = 0;     ///< In a dry run, the records that would be erased.
    std::size_t in_flight = 0;  ///< The records that were skipped because they are running or queued.
    json::array previewed;
    std::optional<store::StoreError> error;
};

Task<void> erase_record(store::Store& store, const core::Record& record, EraseProgress& progress) {
    store::Delete deletion{record.id};
    // Keep requests that are still queued for delivery, because their senders may have been told that they were
    // accepted.
    deletion.unless_delivery_pending = true;
    deletion.created_ms = record.created_ms;  // A new request may have used the key since the record was listed.
    const auto outcome = co_await idempotency::delete_with_guard(store, deletion, record);
    if (outcome.has_error()) {
        progress.error = outcome.error();
    } else if (*outcome == store::WriteResult::applied) {
        ++progress.erased;
    } else {
        const store::Lookup lookup{record.id};
        const auto current = co_await store.execute(lookup);
        const bool is_replaced = current.has_value() && *current && (*current)->created_ms != record.created_ms;
        if (!is_replaced) ++progress.in_flight;
    }
}

/// Counts a record as erase_record() would, without changing it.
Task<void> preview_record(const Services& services, const EraseTarget& target, const core::Record& record,
                          EraseProgress& progress) {
    const auto details = co_await load_details(services.store, record, Detail::summary);
    if (details.has_error()) {
        progress.error = details.error();
    } else if (display_state(record, *details) == in_flight) {
        ++progress.in_flight;
    } else if (++progress.erased <= max_previewed_records) {
        const auto text = record_json(record, target.routes, *details, services.log_ids, Detail::summary);
        progress.previewed.push_back(json::parse(text));
    }
}

/// Returns the records of `target` among the `size` records at `position`. The cursor of the result is empty at the
/// end. The first page moves `position.until_ms` back to the store's time.
Task<store::StoreResult<store::ListRecords::Page>> read_erase_page(store::Store& store, const EraseTarget& target,
                                                                   ErasePosition& position, std::size_t size) {
    std::string_view cursor = position.cursor;
    const bool in_shared = target.shared && base::consume(cursor, shared_scope_mark);
    store::ListRecords query;
    if (!target.owner) query.route = target.route_id;
    if (const auto& prefix = in_shared ? target.shared : target.owner)
        query.id_prefix.assign(prefix->begin(), prefix->end());
    query.cursor = cursor;
    query.limit = size;
    query.created_until_ms = position.until_ms;
    query.with_clock = position.cursor.empty();
    query.with_response_heads = target.is_dry_run;
    query.with_expired = true;  // An expired record still holds its response until it is deleted.
    auto page = co_await store.execute(query);
    if (page.has_error()) co_return page;
    if (query.with_clock) position.until_ms = std::min(position.until_ms, page->now_ms);
    std::erase_if(page->records, [&](const core::Record& record) {
        if (record.created_ms >= position.until_ms) return true;
        if (!target.owner) return !target.routes.belongs_to(record, target.route_name);
        // Routes with one ID share their scopes. The ID selects the records of all of them, and a name those of one.
        return core::record_owner(record) != target.owner ||
               (target.route_name != target.route_id && record.route == target.route_id &&
                !target.routes.belongs_to(record, target.route_name));
    });
    const bool continues_in_shared = in_shared ? !page->next.empty() : target.shared && page->next.empty();
    if (continues_in_shared) page->next.insert(0, 1, shared_scope_mark);
    co_return page;
}

/// Erases or previews the records of `target`, and advances `position`. Returns at the end or at the time limit.
Task<EraseProgress> erase_matching(const Services& services, const EraseTarget& target, ErasePosition& position) {
    const auto deadline = base::SteadyClock::now() + erase_time_limit;
    const auto executor = co_await asio::this_coro::executor;
    EraseProgress progress;
    for (PageSize size(max_page_matches, max_erase_page_size, target.routes.config().store.timeout);;) {
        auto page = co_await read_erase_page(services.store, target, position, size.begin_read());
        // The scan may have left the part of the store that is in memory.
        if (page.has_error() && page.error().kind == store::StoreError::Kind::timeout && size.shrink()) continue;
        if (page.has_error()) {
            progress.error = page.error();
            co_return progress;
        }
        // A cursor cannot point into the middle of a page, so read a smaller one.
        if (page->records.size() > max_page_matches && size.shrink()) continue;
        if (page->records.size() <= max_page_matches / 4) size.grow_if_quick();
        std::exception_ptr failure;
        async::TaskSet tasks(executor, [&](const std::exception_ptr& error) { failure = error; });
        for (const auto& record : page->records) {
            tasks.spawn(target.is_dry_run ? preview_record(services, target, record, progress)
                                          : erase_record(services.store, record, progress));
        }
        co_await tasks.wait_empty();
        if (failure) std::rethrow_exception(failure);  // The response must not report a complete erasure.
        if (progress.error) co_return progress;
        position.cursor = std::move(page->next);
        if (position.cursor.empty() || base::SteadyClock::now() >= deadline) co_return progress;
    }
}

/// Reads the members `until` and `cursor`.
ErasePosition read_erase_position(JsonBody& body, std::size_t max_bytes) {
    RecordFilter filter;
    if (const auto added = filter.add("until", body.text("until", max_bytes), base::unix_time_ms()); !added)
        body.add_error(added.error().message);
    const auto text = body.text("cursor", max_bytes);
    if (text.empty()) return {filter.until_ms};
    std::string_view cursor = text;
    const auto until_ms = base::parse_integer<std::int64_t>(base::take_until(cursor, ':'));
    if (!until_ms || cursor.empty())
        body.add_error("The cursor is invalid. Use \"next\" from the previous response, or omit it to start over.");
    return {std::min(filter.until_ms, until_ms.value_or(0)), std::string(cursor)};
}

AuditResult erase_result(const EraseTarget& target, EraseProgress progress, const ErasePosition& position) {
    const bool more = !position.cursor.empty();
    const auto next = fmt::format("{}:{}", position.until_ms, position.cursor);
    json::object result{{"erased", target.is_dry_run ? 0 : progress.erased},
                        {"in_flight", progress.in_flight},
                        {"more", more},
                        {"next", more ? json::value(next) : json::value()}};
    // After an error, the store's time may be unknown.
    if (more || !progress.error) result["until"] = base::format_time(position.until_ms);
    if (target.is_dry_run) {
        result["selected"] = progress.erased;
        result["records"] = std::move(progress.previewed);
    }
    const auto text = json::serialize(result);
    if (!progress.error) return {json_text_response(text), text};
    return {problem(*progress.error, target.is_dry_run ? StoreAccess::read : StoreAccess::write),
            fmt::format("failed after {}: {}", text, progress.error->detail)};
}

bool has_shared_caller(const std::vector<core::ScopeValue>& scope) {
    return std::ranges::any_of(scope, [](const core::ScopeValue& part) {
        return part.part == "caller" && part.value && core::is_shared_caller(*part.value);
    });
}

}  // namespace

Task<Response> erase_scope(const Request& request) {
    constexpr std::size_t max_name_bytes = 1024;
    JsonBody body(request.body);
    const bool is_dry_run = body.flag("dry_run");
    AuditEvent event;
    if (is_dry_run) {  // A dry run changes nothing, so it needs no reason and writes no audit event.
        body.take("reason");
        body.take("actor");
    } else {
        event = read_audit_event("erase", body);
    }
    event.route = body.required_text("route", max_name_bytes);
    const auto* scope = body.take("scope");
    const bool all = body.flag("all");
    auto position = read_erase_position(body, max_name_bytes);
    if (all && scope != nullptr) body.add_error("\"all\" and \"scope\" are mutually exclusive.");
    if (const auto valid = body.validate(); !valid) co_return valid.error();

    const auto config = request.services.status.config();
    const auto* route = find_keyed_route(*config, event.route);
    if (route == nullptr) co_return problem(404, "The route does not exist or has no idempotency policy.");
    EraseTarget target{RecordRoutes(config), event.route, route->id()};
    target.is_dry_run = is_dry_run;
    if (!all) {
        const auto values = read_scope(*route, scope, MissingPart::rejected);
        if (values.has_error())
            co_return problem(
                400, values.error().message + " To erase the route's records in every scope, set \"all\": true.");
        if (has_shared_caller(*values))
            co_return problem(
                400,
                "The caller names no user, because it is a JWT without a readable \"sub\" claim or a signed "
                "request without an account. All such callers share one scope, so the erasure could delete "
                "the records of other users. Search for the user's records and release them instead.");
        target.owner = core::scope_prefix(*values);
        if (const auto shared = core::shared_scope(*route->policy, *values))
            target.shared = core::scope_prefix(*shared);
    }
    // The hash of a scope is not logged, because it can confirm a guessed password and would outlast the erasure.
    event.record = all ? "*" : "scope:*";

    auto progress = co_await erase_matching(request.services, target, position);
    auto result = erase_result(target, std::move(progress), position);
    if (is_dry_run) co_return std::move(result.response);
    co_return write_audit(request, event, std::move(result));
}

}  // namespace oncegate::admin
