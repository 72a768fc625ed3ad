#include "cli/keys/api.hpp"

#include <fmt/format.h>
#include <pwd.h>
#include <unistd.h>

#include <algorithm>
#include <boost/json/parse.hpp>
#include <boost/url/encode.hpp>
#include <boost/url/rfc/unreserved_chars.hpp>
#include <cstdlib>
#include <set>
#include <utility>

#include "cli/progress.hpp"

namespace oncegate::cli {

namespace json = boost::json;

namespace {

std::string user_name() {
    for (const char* name : {"SUDO_USER", "USER", "LOGNAME"}) {
        if (const char* value = std::getenv(name); value != nullptr && *value != '\0') return value;
    }
    const auto* user = ::getpwuid(::geteuid());
    return user != nullptr ? user->pw_name : std::string();
}

std::string filter_query(const KeysFilter& filter) {
    std::string query;
    const auto add = [&](std::string_view name, const std::string& value) {
        // An older instance rejects a parameter that it does not know, even if the value is empty.
        if (value.empty()) return;
        query += fmt::format("{}{}={}", query.empty() ? "" : "&", name, url_encode(value));
    };
    for (const auto& state : filter.states) add("state", state);
    for (const auto& label : filter.labels) add("label", label);
    add("route", filter.route);
    add("since", filter.since);
    add("until", filter.until);
    add("reason", filter.reason);
    add("request_id", filter.request_id);
    for (const auto& status : filter.statuses) add("status", status);
    add("path", filter.path);
    add("q", filter.search);
    return query;
}

std::string page_target(const KeysFilter& filter, std::size_t limit, const std::string& cursor) {
    constexpr std::size_t max_page = 1000;
    return fmt::format("/v1/records?limit={}&cursor={}&{}", std::min(limit, max_page), url_encode(cursor),
                       filter_query(filter));
}

}  // namespace

std::string plural(std::size_t count, std::string_view noun) {
    return fmt::format("{} {}{}", count, noun, count == 1 ? "" : "s");
}

std::string url_encode(const std::string& text) { return boost::urls::encode(text, boost::urls::unreserved_chars); }

std::string string_at(const json::object& object, std::string_view name) {
    const auto* value = object.if_contains(name);
    return value != nullptr && value->is_string() ? std::string(value->get_string()) : std::string();
}

json::object parse_response(const AdminReply& reply) {
    boost::system::error_code error;
    auto value = json::parse(reply.body, error);
    if (error || !value.is_object())
        throw AdminUnreachable("the response is not a JSON object; the server may not be an admin listener");
    if (reply.status < 300) return std::move(value.get_object());
    if (reply.status == 401)
        throw BadInput(
            "the admin token is missing or invalid; set --token-file FILE, ONCEGATE_TOKEN_FILE or -c FILE, which reads "
            "only admin.token_file");
    auto detail = string_at(value.get_object(), "detail");
    if (detail.empty())
        detail = fmt::format("the server returned status {}; check that the address is that of the admin listener",
                             reply.status);
    if (reply.status >= 500) throw AdminFailure(detail);
    throw BadInput(detail);
}

json::object change_body(const KeysOptions& options, json::object body) {
    body["reason"] = options.reason;
    body["actor"] = options.actor.empty() ? user_name() : options.actor;
    if (options.allow_duplicate) body["maybe_executed"] = true;
    if (options.out_of_order) body["out_of_order"] = true;
    return body;
}

json::object fetch_incidents(const AdminClient& admin, const KeysFilter& filter) {
    return parse_response(admin.get("/v1/incidents?" + filter_query(filter)));
}

RecordListing fetch_records(const AdminClient& admin, const KeysFilter& filter, std::size_t limit,
                            const std::string& cursor, const PageHandler& on_page) {
    RecordListing listing;
    listing.next = cursor;
    bool unknown_route = false;
    std::size_t found = 0;
    std::string status;
    const std::set<std::string> ids(filter.ids.begin(), filter.ids.end());
    const auto is_unnamed = [&](const json::value& record) {
        return !ids.empty() && !ids.contains(string_at(record.as_object(), "id")) &&
               !ids.contains(string_at(record.as_object(), "key_hash"));
    };
    do {
        ProgressLine progress;
        progress.show(status);
        auto page = parse_response(admin.get(page_target(filter, limit - found, listing.next)));
        progress.clear();
        auto& records = page.at("records").as_array();
        records.erase(std::remove_if(records.begin(), records.end(), is_unnamed), records.end());
        found += records.size();
        if (on_page && !records.empty()) on_page(records);
        for (auto& record : records) listing.records.push_back(std::move(record));
        listing.next = string_at(page, "next");
        unknown_route = page.contains("unknown_route");
        if (const auto* count = page.if_contains("unreadable")) listing.unreadable += count->to_number<std::size_t>();
        status = fmt::format("{}, {} found...", search_progress(string_at(page, "searched_until")), found);
    } while (!listing.next.empty() && found < limit);
    if (!unknown_route || found > 0) return listing;

    // A route that was removed from the configuration remains a valid filter for as long as it has records.
    KeysFilter whole_route;
    whole_route.route = filter.route;
    if (filter == whole_route && cursor.empty())
        throw BadInput(fmt::format(
            "unknown route '{}': no route with a policy has this name, and no record belongs to it", filter.route));
    fetch_records(admin, whole_route, 1);
    return listing;
}

}  // namespace oncegate::cli
