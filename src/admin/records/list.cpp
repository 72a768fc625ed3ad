#include "admin/records/list.hpp"

#include <boost/json/serialize.hpp>
#include <charconv>
#include <chrono>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <vector>
#include "admin/api/json_body.hpp"
#include "admin/records/json.hpp"
#include "admin/records/lookup.hpp"

namespace oncegate::admin {

namespace {

constexpr std::size_t page_default = 100;
constexpr std::size_t page_max = 1000;

/// Limits a scan that finds few matches in a large store. The client then gets a short page and a cursor.
constexpr std::chrono::milliseconds search_time_limit{1'000};

struct ListQuery {
    std::string state;  ///< empty matches every state
    std::string route;
    std::string cursor;
    std::size_t limit = page_default;
};

Result<ListQuery, Response> read_list_query(const Request& request) {
    ListQuery query;
    for (auto& [name, value] : query_parameters(request.head)) {
        if (name == "state") {
            if (!value.empty() && stored_states(value).empty())
                return problem(400, fmt::format("The state parameter must be {}.", state_names));
            query.state = std::move(value);
        } else if (name == "route") {
            const auto config = request.services.status.config();
            const auto* route = find_keyed_route(*config, value);
            query.route = route != nullptr ? route->id() : value;
        } else if (name == "cursor") {
            query.cursor = std::move(value);
        } else if (name == "limit") {
            const auto* const end = value.data() + value.size();
            const auto [parsed_end, error] = std::from_chars(value.data(), end, query.limit);
            const bool is_number = error == std::errc() && parsed_end == end;
            if (!is_number || query.limit == 0 || query.limit > page_max)
                return problem(400, "The limit parameter must be an integer from 1 to 1000.");
        } else {
            return problem(400,
                           "The query has an unknown parameter. The valid parameters are \"state\", \"route\", "
                           "\"limit\" and \"cursor\".");
        }
    }
    return query;
}

using PageResult = Result<store::ListRecords::Page, Response>;

Task<PageResult> read_page(store::Store& store, const ListQuery& query) {
    store::ListRecords command;
    command.route = query.route;
    command.cursor = query.cursor;
    command.states = stored_states(query.state);
    command.limit = query.limit;
    auto page = co_await store.execute(command);
    if (page.has_value()) co_return std::move(*page);
    if (page.error().kind != store::StoreError::Kind::rejected || query.cursor.empty()) co_return problem(page.error());
    co_return problem(400, "The cursor is invalid. Use \"next\" from the previous page, or omit it to start over.");
}

/// Reads one page of undelivered records. They are rare, so it lists the dead letters instead of scanning all records.
Task<PageResult> read_dead_letter_page(store::Store& store, const ListQuery& query) {
    store::ListDeadLetters command;
    command.limit = query.limit;
    command.after = read_id(query.cursor);
    if (!command.after && !query.cursor.empty())
        co_return problem(400, "The cursor is invalid. Use \"next\" from the previous page, or omit it to start over.");
    const auto dead_letters = co_await store.execute(command);
    if (dead_letters.has_error()) co_return problem(dead_letters.error());
    store::ListRecords::Page page;
    for (const auto& dead_letter : *dead_letters) {
        if (!query.route.empty() && dead_letter.route != query.route) continue;
        const store::Lookup lookup{dead_letter.id};
        auto record = co_await store.lookup(lookup);
        if (record.has_error()) co_return problem(record.error());
        if (*record) page.records.push_back(std::move(**record));
    }
    if (dead_letters->size() == query.limit) page.next = base::to_hex(dead_letters->back().id);
    co_return page;
}

Task<Response> show(const Request& request, core::RecordId id, std::string_view not_found_detail) {
    auto& store = request.services.store;
    const store::Lookup lookup{id};
    const auto record = co_await store.lookup(lookup);
    if (record.has_error()) co_return problem(record.error());
    if (!*record) co_return problem(404, not_found_detail);
    const auto details = co_await load_details(store, **record, Detail::full);
    if (details.has_error()) co_return problem(details.error());
    co_return json_text_response(record_json(**record, *details, request.services.log_ids, Detail::full));
}

}  // namespace

Task<Response> list_records(const Request& request) {
    auto query = read_list_query(request);
    if (query.has_error()) co_return std::move(query).error();
    const auto deadline = std::chrono::steady_clock::now() + search_time_limit;
    std::vector<std::string> records;
    do {
        // GCC 14 crashes if the coroutine stores this function pointer in a local variable.
        auto read = (query->state == undelivered ? read_dead_letter_page : read_page)(request.services.store, *query);
        const auto page = co_await std::move(read);
        if (page.has_error()) co_return page.error();
        for (const auto& record : page->records) {
            const auto details = co_await load_details(request.services.store, record, Detail::summary);
            if (details.has_error()) co_return problem(details.error());
            if (!query->state.empty() && display_state(record, *details) != query->state) continue;
            records.push_back(record_json(record, *details, request.services.log_ids, Detail::summary));
            --query->limit;
        }
        query->cursor = page->next;
    } while (!query->cursor.empty() && query->limit > 0 && std::chrono::steady_clock::now() < deadline);
    const auto next = query->cursor.empty() ? "null" : boost::json::serialize(boost::json::string_view(query->cursor));
    co_return json_text_response(fmt::format(R"({{"records":[{}],"next":{}}})", fmt::join(records, ","), next));
}

Task<Response> show_record(const Request& request) {
    const auto id = co_await resolve_record_id(request);
    if (id.has_error()) co_return id.error();
    co_return co_await show(request, *id, "The record does not exist.");
}

Task<Response> look_up_record(const Request& request) {
    constexpr std::size_t name_bytes_max = 1024;
    JsonBody body(request.body);
    const auto name = body.required_text("route", name_bytes_max);
    const auto* scope = body.take("scope");
    const auto* key = body.take("key");
    if (key == nullptr) body.add_error("\"key\" is required.");
    if (const auto valid = body.validate(); !valid) co_return valid.error();

    const auto config = request.services.status.config();
    const auto* route = find_keyed_route(*config, name);
    if (route == nullptr) co_return problem(404, "The route does not exist or has no idempotency policy.");
    const auto values = read_scope(*route, scope);
    if (values.has_error()) co_return problem(400, values.error().message);
    const auto text = read_key(route->policy->key, *key);
    if (!text) co_return problem(400, "\"key\" must be a string, or an array of strings for a compound key.");
    co_return co_await show(request, core::make_record_id(*values, *text),
                            "No record exists for this key in this scope. Check the key and the scope values.");
}

}  // namespace oncegate::admin
