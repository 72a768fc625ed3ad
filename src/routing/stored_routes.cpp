#include "routing/stored_routes.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value_from.hpp>
#include <boost/json/value_to.hpp>
#include <ranges>
#include <set>
#include <utility>

#include "config/format.hpp"
#include "routing/identity_settings.hpp"

namespace oncegate::routing {
namespace {

using StoredSettings = std::map<std::string, std::string>;

/// A flag is stored among the settings, and only if it is set.
constexpr std::pair<const char*, bool RouteIdentity::*> stored_flags[] = {
    {"completer", &RouteIdentity::has_completer},
    {"provisional", &RouteIdentity::is_provisional},
    {"reused", &RouteIdentity::is_reused},
};

StoredSettings encode_settings(const RouteIdentity& route) {
    auto settings = route.unknown_settings;
    for (const auto& row : identity_settings) {
        if (row.member == nullptr) continue;
        if (const auto& value = route.keys.*row.member) settings.emplace(row.stored_name, *value);
    }
    for (const auto& [name, member] : stored_flags) {
        if (route.*member) settings.emplace(name, "true");
    }
    return settings;
}

void decode_settings(StoredSettings settings, RouteIdentity& route) {
    route.is_unreadable = settings.empty();
    for (const auto& row : identity_settings) {
        if (row.member == nullptr) continue;
        if (auto entry = settings.extract(std::string(row.stored_name)))
            route.keys.*row.member = std::move(entry.mapped());
    }
    for (const auto& [name, member] : stored_flags) route.*member = settings.erase(name) > 0;
    route.unknown_settings = std::move(settings);
}

boost::json::object encode_match(const http::RouteMatch& match) {
    boost::json::object headers;
    for (const auto field : match.headers) headers[field.name] = field.value;
    return {{"host", match.host},
            {"methods", boost::json::value_from(match.methods)},
            {"path", match.path.value_or(http::PathPattern()).text()},
            {"headers", headers},
            {"exact_path", match.exact_path}};
}

/// Reads a member of a JSON object. Throws if it is missing or has another type.
template <class T>
void read_member(const boost::json::value& object, std::string_view name, T& target) {
    target = boost::json::value_to<T>(object.at(name));
}

http::RouteMatch decode_match(const boost::json::value& value) {
    http::RouteMatch match;
    read_member(value, "host", match.host);
    read_member(value, "methods", match.methods);
    read_member(value, "exact_path", match.exact_path);
    match.path = http::PathPattern::parse(value.at("path").as_string()).value();
    for (const auto& header : value.at("headers").as_object())
        match.headers.add(header.key(), header.value().as_string());
    return match;
}

/// Returns the text that an acknowledgment code hashes. Version 1.0.0 hashed its message, so this text keeps that
/// wording even if the message changes.
std::string encode_changes(const SettingChanges& changes) {
    return config::comma_separated(changes, [&](const SettingChange& change) {
        if (change.setting == IdentitySetting::route_id && changes.size() == 1)
            return fmt::format("id ({0}, not {1}; set id: {1} to keep the keys)", change.after, change.before);
        return fmt::format("{} ({}{}, not {})", identity_setting_row(change.setting).stored_name,
                           change.setting == IdentitySetting::scope ? "based on " : "", change.after, change.before);
    });
}

}  // namespace

std::map<std::string, std::string> encode_identities(const std::vector<RouteIdentity>& routes) {
    std::map<std::string, std::string> rows;
    std::set<std::pair<std::string_view, std::string>> entries;
    for (const auto& route : routes) {
        if (route.mode != core::Mode::enforce) continue;
        boost::json::array earlier;
        for (const auto& match : route.earlier) earlier.push_back(encode_match(match));
        const boost::json::value entry =
            boost::json::object{{"match", encode_match(route.match)},
                                {"earlier", earlier},
                                {"methods", boost::json::value_from(route.methods)},
                                {"key_sources", boost::json::value_from(route.keys.sources)},
                                {"settings", boost::json::value_from(encode_settings(route))},
                                {"access_rules", boost::json::value_from(route.access_rules)},
                                {"scope_has_route", route.scope_has_route},
                                {"scope_has_path", route.scope_has_path},
                                {"keeps_tombstones", route.keeps_tombstones}};
        const auto [added, is_new] = entries.emplace(route.id, boost::json::serialize(entry));
        if (!is_new) continue;
        auto& row = rows[route.id];
        row.append(row.empty() ? "[" : ",").append(added->second);
    }
    for (auto& row : rows) row.second += ']';
    return rows;
}

std::vector<RouteIdentity> decode_identities(std::string_view id, std::string_view text) {
    RouteIdentity unreadable;
    unreadable.id = id;
    unreadable.mode = core::Mode::enforce;
    unreadable.methods = {"POST", "PUT", "PATCH", "DELETE"};
    unreadable.is_unreadable = true;
    try {
        std::vector<RouteIdentity> routes;
        const auto list = boost::json::parse(text);
        for (const auto& value : list.as_array()) {
            auto& route = routes.emplace_back(unreadable);
            route.match = decode_match(value.at("match"));
            for (const auto& match : value.at("earlier").as_array()) route.earlier.push_back(decode_match(match));
            read_member(value, "methods", route.methods);
            read_member(value, "key_sources", route.keys.sources);
            decode_settings(boost::json::value_to<StoredSettings>(value.at("settings")), route);
            read_member(value, "access_rules", route.access_rules);
            read_member(value, "scope_has_route", route.scope_has_route);
            read_member(value, "scope_has_path", route.scope_has_path);
            read_member(value, "keeps_tombstones", route.keeps_tombstones);
        }
        return routes;
    } catch (const std::exception&) {
        return {unreadable};
    }
}

std::string encode_acknowledgment(std::string_view id, const std::vector<SettingChanges>& refused) {
    const auto lines = refused | std::views::transform(encode_changes) | std::ranges::to<std::set>();
    const auto code = hash_setting(id, fmt::format("{}", fmt::join(lines, "\n")));
    return fmt::format("{}@{}", id, code.substr(0, 12));
}

}  // namespace oncegate::routing
