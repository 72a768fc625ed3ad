#include "config/record_identity.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value_from.hpp>
#include <boost/json/value_to.hpp>

#include "base/crypto/hash.hpp"
#include "base/text/ascii.hpp"
#include "config/format.hpp"
#include "core/key/key.hpp"
#include "core/key/syntax.hpp"
#include "core/record/scope.hpp"
#include "core/signature/rule.hpp"
#include "http/routing/variants.hpp"
#include "http/target.hpp"

namespace oncegate::config {
namespace {

using ScopeKind = core::ScopePart::Kind;

std::string hash_setting(std::string_view name, std::string_view value) {
    base::Sha256 hash;
    hash.update_prefixed(name);
    hash.update_prefixed(value);
    return base::to_hex(hash.finish());
}

/// Returns the part's name. Header names are in lower case, and `?` is omitted, because neither affects record IDs.
std::string scope_part_text(const core::ScopePart& part) {
    const auto text = core::scope_part_name(part);
    return part.kind == ScopeKind::header || part.kind == ScopeKind::auth ? base::to_lower(text) : text;
}

std::string key_location_text(core::KeyLocation location) {
    if (location.kind == core::KeyLocation::Kind::header) location.name = base::to_lower(location.name);
    return yaml_text(location);
}

/// Adds the settings that decide which address is the client's.
void add_client_address_settings(const Server& server, std::map<std::string, std::string>& settings) {
    std::set<std::string> proxies;
    for (const auto& network : server.trusted_proxies) proxies.insert(network.masked().text());
    if (server.trust_unix_peers) proxies.insert("unix");
    settings["server.trusted_proxies"] = fmt::format("[{}]", fmt::join(proxies, ", "));
    settings["server.listeners[].proxy_protocol"] =
        yaml_text(std::ranges::any_of(server.listeners, &Listener::proxy_protocol));
}

/// Returns the identity of `route` without `match` and `earlier`.
RouteIdentity policy_identity(const Route& route, const Server& server) {
    RouteIdentity identity;
    identity.id = route.id();
    if (!route.policy) return identity;
    const auto& policy = *route.policy;
    auto& settings = identity.settings;
    identity.mode = policy.mode;
    identity.methods = route.enforced_methods;
    identity.scope_has_route = has_kind(policy.scope, ScopeKind::route);
    identity.scope_has_path = has_kind(policy.scope, ScopeKind::path);
    identity.keeps_tombstones = policy.after_ttl == core::AfterTtl::reject;
    identity.has_completer = policy.stores_requests() && policy.delivery == core::Delivery::sync;
    // The entry is absent on other routes, so it never counts as a changed setting.
    if (identity.has_completer) settings["completer"] = "true";
    settings["scope"] = fmt::format("[{}]", comma_separated(policy.scope, scope_part_text));
    settings["key.ignore_uuid_case"] = yaml_text(policy.key.ignore_uuid_case);
    for (const auto& parts : policy.key.from) {
        identity.key_sources.push_back(comma_separated(parts, key_location_text));
        // For other sources, the syntax only decides whether a key is accepted. CloudEvents headers are also decoded.
        if (std::ranges::any_of(parts, core::is_event_attribute))
            settings["key.syntax"] = policy.key.syntax == core::KeySyntax::string ? "string" : "bare or any";
    }
    if (has_kind(policy.scope, ScopeKind::caller))
        settings["the scope of random keys"] =
            policy.credentials.shares_random_keys() ? "without caller" : "with caller";
    if (route.jwt) settings["jwt.header"] = base::to_lower(route.jwt->header);
    if (has_kind(policy.scope, ScopeKind::client_ip)) add_client_address_settings(server, settings);
    if (identity.scope_has_route || policy.stores_requests()) settings["id"] = identity.id;
    if (route.signature && core::uses_signed_content(policy.key))
        settings["signature"] = hash_setting("payload", core::payload_template(route.signature->payload));
    return identity;
}

std::set<std::string> access_rules(const Route& route) {
    std::set<std::string> rules;
    if (route.signature) rules.insert("signature");
    if (route.authorize) rules.insert("authorize");
    for (const auto& part : route.policy->credentials.include) {
        const bool is_header = part.kind == core::CredentialPart::Kind::header;
        rules.insert("credentials.include: " + (is_header ? base::to_lower(part_name(part)) : part_name(part)));
    }
    // Two issuers can use the same subject.
    if (route.jwt && std::ranges::none_of(route.policy->scope, core::is_issuer_part))
        rules.insert(fmt::format("jwt.issuer: [{}]",
                                 fmt::join(std::set(route.jwt->issuer.begin(), route.jwt->issuer.end()), ", ")));
    return rules;
}

struct SettingChange {
    std::string name;
    std::string before;
    std::string after;
};

/// Lists the settings that prevent `next` from finding the records of `previous`.
std::vector<SettingChange> changed_settings(const RouteIdentity& previous, const RouteIdentity& next) {
    auto values = next.settings;
    values["id"] = next.id;
    std::vector<SettingChange> changes;
    for (const auto& [name, value] : previous.settings) {
        // A setting that `next` does not use disappeared with a change of `scope` or `key.from`, which is listed too.
        const auto found = values.find(name);
        if (found != values.end() && found->second != value) changes.push_back({name, value, found->second});
    }
    // An alternative at the end of the list applies only to requests that had no key before.
    if (std::ranges::mismatch(previous.key_sources, next.key_sources).in1 != previous.key_sources.end()) {
        changes.push_back({"key.from", fmt::format("{}", fmt::join(previous.key_sources, " or ")),
                           fmt::format("{}", fmt::join(next.key_sources, " or "))});
    }
    return changes;
}

/// Describes a change for the operator. A stored scope omits `?`, so it must not look like YAML that can be copied.
std::string change_text(const SettingChange& change) {
    const auto text = [&](std::string value) {
        if (change.name == "scope") {
            std::erase_if(value, [](char each) { return each == '[' || each == ']'; });
            for (auto at = value.find(", "); at != std::string::npos; at = value.find(", ", at))
                value.replace(at, 1, " and");
        }
        return value.empty() ? "none" : value;
    };
    return fmt::format("{} ({}{}, not {})", change.name, change.name == "scope" ? "based on " : "", text(change.after),
                       text(change.before));
}

/// Describes a change of `key.from` and its effect on retries.
std::string key_source_warning(const RouteIdentity& previous, const RouteIdentity& next) {
    auto removed = previous.key_sources;
    std::erase_if(removed, [&](const auto& source) { return std::ranges::count(next.key_sources, source) > 0; });
    if (removed.empty()) return "reads key.from in another order, so a retry that has several keys can execute again";
    return fmt::format(
        "no longer has {} in key.from, so a retry that relies on a removed source receives 400 if it now lacks a "
        "required key, and otherwise executes again",
        fmt::join(removed, " or "));
}

/// Returns advice for a store that `oncegate proxy` or a shipped file wrote when their scope still had `route`.
std::string_view scope_remedy(const std::vector<SettingChange>& changes) {
    const auto scope = std::ranges::find(changes, std::string_view("scope"), &SettingChange::name);
    if (scope == changes.end() || scope->before != "[route, caller]" || scope->after != "[caller]") return {};
    return " (to keep the keys, set scope: [route, \"caller?\"]; for oncegate proxy: "
           "--set 'routes[0].idempotency.scope=[route, \"caller?\"]')";
}

/// A request in which everything is unspecified that the routes under comparison do not require.
struct ExampleRequest {
    std::string host;
    std::string path;
    http::Fields fields;

    bool matches(const http::RouteMatch& match, std::string_view method) const {
        return match.matches(method, host, path, fields);
    }
};

/// Returns the most general requests that match both conditions, apart from their methods. If another route takes such
/// a request, it also takes every more specific one, so these examples cover all requests.
std::vector<ExampleRequest> common_requests(const http::RouteMatch& first, const http::RouteMatch& second) {
    const auto& host = second.matches_host(first.host) ? first.host : second.host;
    if (!first.matches_host(host)) return {};
    const http::PathPattern any;
    auto fields = second.headers;
    for (const auto field : first.headers) fields.set(field.name, field.value);
    std::vector<ExampleRequest> requests;
    for (const auto& path : first.path.value_or(any).common_examples(second.path.value_or(any)))
        requests.push_back({host, path, fields});
    return requests;
}

bool takes_requests_of(const http::RouteMatch& earlier, const RouteIdentity& route) {
    return std::ranges::any_of(common_requests(route.match, earlier), [&](const ExampleRequest& request) {
        return std::ranges::any_of(route.methods, [&](const auto& method) { return request.matches(earlier, method); });
    });
}

/// Routes the requests of a stored route through a new configuration.
class ChangeFinder {
 public:
    ChangeFinder(const RouteIdentity& stored, const std::vector<RouteIdentity>& next) : stored_(stored), next_(next) {}

    IdentityChange find() {
        try_requests(stored_.match);
        for (const auto& route : next_) try_requests(route.match);
        // Otherwise, the route was removed or belongs to another service.
        if (is_configured_ || reaches_a_policy_) {
            for (const auto& [kind, text] : warnings_) change_.warning += (change_.warning.empty() ? "" : "; ") + text;
        }
        const auto code = hash_setting(stored_.id, fmt::format("{}", fmt::join(refused_effects_, "\n")));
        change_.acknowledgment = fmt::format("{}@{}", stored_.id, code.substr(0, 12));
        change_.keeps_other_keys = examples_with_record_ > 0;
        change_.is_superseded = !is_configured_ && examples_ > 0 && examples_ == examples_with_record_;
        return change_;
    }

 private:
    enum class Loss { policy, method, key_source };

    void try_requests(const http::RouteMatch& other) {
        for (const auto& request : common_requests(stored_.match, other)) {
            for (const auto& method : stored_.methods) add(request, method);
        }
    }

    void add(const ExampleRequest& request, const std::string& method) {
        const auto matches = [&](const http::RouteMatch& match) { return request.matches(match, method); };
        if (!matches(stored_.match) || std::ranges::any_of(stored_.earlier, matches)) return;
        ++examples_;
        const auto next = std::ranges::find_if(next_, matches, &RouteIdentity::match);
        const auto example = fmt::format("{} {}{}", method, request.host, request.path);
        // Such a mode must remain available in an emergency.
        if (next != next_.end() && next->mode.value_or(core::Mode::enforce) != core::Mode::enforce) {
            change_.is_suspended = true;
            return;
        }
        if (next == next_.end() || std::ranges::count(next->methods, method) == 0) {
            warnings_.try_emplace(Loss::policy, example + " has no idempotency policy, so its retries execute again");
            return;
        }
        reaches_a_policy_ = true;
        const auto changes = changes_for(request, *next);
        const auto keeps_record_ids = [&](const SettingChange& change) {
            return change.name == "key.from" || (change.name == "id" && !stored_.scope_has_route);
        };
        if (std::ranges::all_of(changes, keeps_record_ids)) {
            std::ranges::set_difference(stored_.access_rules, next->access_rules,
                                        std::inserter(change_.lost_access_rules, change_.lost_access_rules.end()));
        }
        if (changes.empty()) {
            ++examples_with_record_;
            return;
        }
        if (changes.back().name == "key.from") {
            warnings_.try_emplace(Loss::key_source, fmt::format("{} {}", example, key_source_warning(stored_, *next)));
            if (changes.size() == 1) return;
        }
        const auto describe = [&](const SettingChange& change) {
            if (change.name == "id" && changes.size() == 1)
                return fmt::format("id ({0}, not {1}; set id: {1} to keep the keys)", change.after, change.before);
            return change_text(change);
        };
        const auto effect = comma_separated(changes, describe);
        // The rollback of an added method must not be refused, even if a later route takes that method.
        const auto lost_method = [&](const RouteIdentity& route) {
            return route.id == stored_.id && !route.methods.empty() && !matches(route.match) &&
                   request.matches(route.match, route.methods.front());
        };
        if (std::ranges::any_of(next_, lost_method)) {
            warnings_.try_emplace(Loss::method,
                                  fmt::format("{} uses a different {}, so its retries execute again", example, effect));
            return;
        }
        if (change_.refusal.empty())
            change_.refusal = fmt::format("{} would use a different {}{}", example, effect, scope_remedy(changes));
        change_.routes.insert(static_cast<std::size_t>(next - next_.begin()));
        refused_effects_.insert(effect);
    }

    /// Lists the reasons why `next` would not find the request's record. `key.from` is the last one.
    std::vector<SettingChange> changes_for(const ExampleRequest& request, const RouteIdentity& next) const {
        if (stored_.settings.empty()) return {{"settings format", "unreadable", next.id}};
        auto changes = changed_settings(stored_, next);
        // The completer finds its route by ID, so it still delivers the requests that another route now matches.
        // With another scope, that ID may now belong to another service.
        const auto delivers = [&](const RouteIdentity& route) {
            const auto scope = stored_.settings.find("scope");
            return route.id == stored_.id && route.has_completer && scope != stored_.settings.end() &&
                   route.settings.at("scope") == scope->second;
        };
        if (!stored_.scope_has_route && std::ranges::any_of(next_, delivers))
            std::erase_if(changes, [](const SettingChange& change) { return change.name == "id"; });
        // Every route looks for a record under the exact spelling of the path first, so only the others can be lost.
        if (stored_.scope_has_path && !stored_.match.exact_path &&
            (next.match.exact_path ||
             stored_.match.canonical_path(request.path) != next.match.canonical_path(request.path)))
            changes.insert(changes.begin(), {"match", path_text(stored_.match), path_text(next.match)});
        return changes;
    }

    static std::string path_text(const http::RouteMatch& match) {
        return match.path.value_or(http::PathPattern()).text() + (match.exact_path ? " with exact" : "");
    }

    const RouteIdentity& stored_;
    const std::vector<RouteIdentity>& next_;
    const bool is_configured_ = std::ranges::count(next_, stored_.id, &RouteIdentity::id) > 0;
    IdentityChange change_;
    std::set<std::string> refused_effects_;
    std::map<Loss, std::string> warnings_;  ///< The first example of each kind.
    bool reaches_a_policy_ = false;
    std::size_t examples_ = 0;
    std::size_t examples_with_record_ = 0;
};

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

/// Returns true if a request with the normalized `path` satisfies `match`, whose header values are hashed.
bool matches_stored(const http::RouteMatch& match, const http::RequestHead& head, std::string_view path) {
    http::Fields fields;
    for (const auto field : head.fields) {
        if (match.headers.contains(field.name)) {
            fields.add(field.name, hash_setting(base::to_lower(field.name), field.value));
        } else if (base::iequals(field.name, "Connection")) {
            fields.add(field.name, field.value);
        }
    }
    return match.matches(head.method, http::extract_host(http::effective_host(head)), path, fields);
}

}  // namespace

std::vector<RouteIdentity> route_identities(const Config& config) {
    std::vector<RouteIdentity> identities;
    for (const auto& route : config.routes) {
        auto identity = policy_identity(route, config.server);
        if (route.policy) identity.access_rules = access_rules(route);
        identity.match = route.match;
        identity.match.headers = {};
        for (const auto field : route.match.headers) {
            const auto name = base::to_lower(field.name);
            identity.match.headers.add(name, hash_setting(name, field.value));
        }
        for (const auto& earlier : identities) {
            if (takes_requests_of(earlier.match, identity)) identity.earlier.push_back(earlier.match);
        }
        identities.push_back(std::move(identity));
    }
    return identities;
}

std::map<std::string, std::string> encode_identities(const std::vector<RouteIdentity>& routes) {
    std::map<std::string, boost::json::array> by_id;
    for (const auto& route : routes) {
        if (route.mode != core::Mode::enforce) continue;
        boost::json::array earlier;
        for (const auto& match : route.earlier) earlier.push_back(encode_match(match));
        const boost::json::value entry =
            boost::json::object{{"match", encode_match(route.match)},
                                {"earlier", earlier},
                                {"methods", boost::json::value_from(route.methods)},
                                {"key_sources", boost::json::value_from(route.key_sources)},
                                {"settings", boost::json::value_from(route.settings)},
                                {"access_rules", boost::json::value_from(route.access_rules)},
                                {"scope_has_route", route.scope_has_route},
                                {"scope_has_path", route.scope_has_path},
                                {"keeps_tombstones", route.keeps_tombstones}};
        if (auto& list = by_id[route.id]; std::ranges::count(list, entry) == 0) list.push_back(entry);
    }
    std::map<std::string, std::string> rows;
    for (const auto& [id, list] : by_id) rows[id] = boost::json::serialize(list);
    return rows;
}

std::vector<RouteIdentity> decode_identities(std::string_view id, std::string_view text) {
    RouteIdentity unreadable;
    unreadable.id = id;
    unreadable.mode = core::Mode::enforce;
    unreadable.methods = {"POST", "PUT", "PATCH", "DELETE"};
    try {
        std::vector<RouteIdentity> routes;
        const auto list = boost::json::parse(text);
        for (const auto& value : list.as_array()) {
            auto& route = routes.emplace_back(unreadable);
            route.match = decode_match(value.at("match"));
            for (const auto& match : value.at("earlier").as_array()) route.earlier.push_back(decode_match(match));
            read_member(value, "methods", route.methods);
            read_member(value, "key_sources", route.key_sources);
            read_member(value, "settings", route.settings);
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

std::string identity_difference(const Route& previous, const Route& next) {
    // Requests are checked with this function, and most routes differ in their ID.
    if (has_kind(previous.policy->scope, ScopeKind::route) && previous.id() != next.id()) return "id";
    auto identity = policy_identity(previous, {});
    identity.settings.erase("id");  // Without `route` in the scope, the ID selects only the queue.
    const auto changes = changed_settings(identity, policy_identity(next, {}));
    return changes.empty() ? "" : changes.front().name;
}

IdentityChange find_identity_change(const RouteIdentity& stored, const std::vector<RouteIdentity>& next) {
    return ChangeFinder(stored, next).find();
}

bool RouteConflict::affects(std::size_t index, const http::RequestHead& head) const {
    if (!change.routes.contains(index)) return false;
    const auto is_protected = [&](const auto& method) { return std::ranges::count(stored.methods, method) > 0; };
    // A POST can also have a method override in its body.
    if (head.method != "POST" && !is_protected(head.method) &&
        std::ranges::none_of(http::method_overrides(head, stored.methods), is_protected))
        return false;
    const auto received = [&](const std::string& path) {
        const auto matches = [&](const http::RouteMatch& match) { return matches_stored(match, head, path); };
        return matches(stored.match) && std::ranges::none_of(stored.earlier, matches);
    };
    const auto path = http::normalize_path(http::split_target(head.target).path);
    if (received(path)) return true;
    // select_route() also gives a route the requests that differ from its pattern only in the trailing slash.
    return !stored.match.exact_path && path != "/" && !matches_stored(stored.match, head, path) &&
           received(path.ends_with('/') ? path.substr(0, path.size() - 1) : path + '/');
}

std::vector<RouteIdentity> identities_to_store(std::vector<RouteIdentity> next,
                                               const std::vector<RouteConflict>& conflicts,
                                               const std::vector<RouteIdentity>& compatible) {
    std::set<std::string> narrowed;
    for (const auto& conflict : conflicts) {
        auto refused = conflict.stored.match;
        refused.methods = conflict.stored.methods;
        for (const auto index : conflict.change.routes) {
            next[index].earlier.push_back(refused);
            narrowed.insert(next[index].id);
        }
        next.push_back(conflict.stored);
    }
    // `refused` also covers the requests that a route took ahead of the conflicting route, and that it still serves.
    std::ranges::copy_if(compatible, std::back_inserter(next),
                         [&](const auto& route) { return narrowed.contains(route.id); });
    return next;
}

}  // namespace oncegate::config
