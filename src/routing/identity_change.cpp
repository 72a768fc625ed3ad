#include "routing/identity_change.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <iterator>

#include "base/enum_names.hpp"
#include "base/text/ascii.hpp"
#include "config/format.hpp"
#include "http/routing/variants.hpp"
#include "http/target.hpp"
#include "routing/stored_routes.hpp"

namespace oncegate::routing {
namespace {

/// Describes changes for the operator, as in "scope (based on host, not route)".
std::string describe_changes(const SettingChanges& changes) {
    return config::comma_separated(changes, [&](const SettingChange& change) {
        auto values = fmt::format("{}, not {}", change.after, change.before);
        if (change.setting == IdentitySetting::scope) values = fmt::format("based on {}", values);
        if (change.setting == IdentitySetting::route_id && changes.size() == 1)
            values += fmt::format("; set id: {} to keep the keys", change.before);
        if (change.setting == IdentitySetting::order) {
            values +=
                "; new events would be compared with the values of the old fields and could be discarded, so also give "
                "the route another id, unless the fields were only renamed";
        }
        return fmt::format("{} ({})", display_name(change.setting), values);
    });
}

/// Returns the entries of `key.from` that only `previous` has.
std::vector<std::string> removed_sources(const RouteIdentity& previous, const RouteIdentity& next) {
    auto removed = previous.keys.sources;
    std::erase_if(removed, [&](const auto& source) { return std::ranges::contains(next.keys.sources, source); });
    return removed;
}

/// Returns true if `key.from` of `previous` begins with that of `next`.
bool begins_with_sources(const RouteIdentity& previous, const RouteIdentity& next) {
    return std::ranges::mismatch(previous.keys.sources, next.keys.sources).in2 == next.keys.sources.end();
}

/// Describes the effect of a shortened `key.from` on retries.
std::string key_source_warning(const RouteIdentity& previous, const RouteIdentity& next) {
    return fmt::format(
        "no longer has {} in key.from, so a retry that relies on a removed source receives 400 if it now lacks a "
        "required key, and otherwise executes again",
        fmt::join(removed_sources(previous, next), " or "));
}

std::string_view key_source_remedy(const SettingChanges& changes) {
    if (changes.size() != 1 || changes.front().setting != IdentitySetting::key_sources) return {};
    return " (to keep the keys, list the new sources after the previous ones in key.from.any)";
}

/// Returns advice for a store that `oncegate proxy` or a shipped file wrote when their scope still had `route`.
std::string_view scope_remedy(const SettingChanges& changes) {
    const auto scope = std::ranges::find(changes, IdentitySetting::scope, &SettingChange::setting);
    if (scope == changes.end() || scope->before != "route and caller" || scope->after != "caller") return {};
    return " (to keep the keys, set scope: [route, \"caller?\"]; for oncegate proxy: "
           "--set 'routes[0].idempotency.scope=[route, \"caller?\"]')";
}

std::string toggle_trailing_slash(const std::string& path) {
    return path.ends_with('/') ? path.substr(0, path.size() - 1) : path + '/';
}

bool is_prefix_match(const http::RouteMatch& match) { return !match.path || match.path->text().ends_with("/**"); }

bool enforces_method(const RouteIdentity& route, const std::string& method) {
    return route.mode == core::Mode::enforce && std::ranges::contains(route.methods, method);
}

/// Routes the requests of a stored route through a new configuration.
class ChangeFinder {
 public:
    ChangeFinder(const RouteIdentity& stored, const IndexedRoutes& next) : stored_(stored), next_(next) {
        for (const auto& match : stored.earlier) earlier_.add(match);
    }

    IdentityChange find() {
        try_requests(stored_.match);
        auto others = next_.matches().overlapping(stored_.match);
        std::erase_if(others, [&](auto index) { return have_conflicting_headers(stored_.match, next_[index].match); });
        for (const auto index : others) try_requests(next_[index].match);
        for (const auto index : others) {
            if (is_prefix_match(stored_.match)) break;
            if (const auto variant = slash_variant(next_[index].match)) try_requests(*variant);
        }
        // Otherwise, the route was removed or belongs to another service.
        if (is_configured_ || reaches_a_policy_) {
            for (const auto& [kind, text] : warnings_) change_.warning += (change_.warning.empty() ? "" : "; ") + text;
        } else if (warnings_.contains(Loss::policy)) {
            change_.removal = warnings_.at(Loss::policy);
        }
        change_.acknowledgment = encode_acknowledgment(stored_.id, refused_);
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

    /// Returns the route that receives the request, or null. As in select_route(), `POST /pay` can use a route for
    /// `/pay/`. Other variants, such as `/Pay` and `/pay.json`, never receive it.
    const RouteIdentity* find_route(const ExampleRequest& request, const std::string& method) const {
        const auto candidates = next_.matches().for_request(request.host, request.path);
        const auto first_match = [&](const ExampleRequest& each) -> const RouteIdentity* {
            for (const auto index : candidates) {
                if (each.matches(next_[index].match, method)) return &next_[index];
            }
            return nullptr;
        };
        const auto* direct = first_match(request);
        // A stored prefix matches both spellings, so the other one is compared as an example of its own.
        if (is_prefix_match(stored_.match) || request.path == "/") return direct;
        const auto* other = first_match({request.host, toggle_trailing_slash(request.path), request.fields});
        if (other == nullptr || !enforces_method(*other, method) || !slash_variant(other->match)) return direct;
        if (direct == nullptr) return other;
        // A route that has its own policy, or whose pattern is the variant itself, keeps the request.
        if (!is_prefix_match(direct->match) &&
            (enforces_method(*direct, method) || other->match.path->respell(direct->match.path->text())))
            return direct;
        // The choice between the two also depends on settings that are not stored, such as `rewrite`. A policy that
        // loses the record therefore takes precedence.
        return enforces_method(*direct, method) && !changes_for(request, *direct).empty() ? direct : other;
    }

    void add(const ExampleRequest& request, const std::string& method) {
        const auto takes_request = [&](std::size_t index) { return request.matches(stored_.earlier[index], method); };
        if (!request.matches(stored_.match, method) ||
            std::ranges::any_of(earlier_.for_request(request.host, request.path), takes_request))
            return;
        ++examples_;
        const auto* next = find_route(request, method);
        const auto example = fmt::format("{} {}{}", method, request.host, request.path);
        // Such a mode must remain available in an emergency.
        if (next != nullptr && next->mode.value_or(core::Mode::enforce) != core::Mode::enforce) {
            if (change_.suspension.empty()) {
                change_.suspension =
                    fmt::format("{} uses route '{}' with mode: {}", example, next->id, base::name_of(*next->mode));
            }
            return;
        }
        if (next == nullptr || !std::ranges::contains(next->methods, method)) {
            if (next != nullptr && is_rejected_as_unsigned(*next, method)) return;
            warnings_.try_emplace(Loss::policy, example + " has no idempotency policy, so its retries execute again");
            return;
        }
        reaches_a_policy_ = true;
        const auto changes = changes_for(request, *next);
        compare_access_rules(*next, changes);
        if (changes.empty()) {
            ++examples_with_record_;
            return;
        }
        // The rollback of an appended key source must not be refused.
        if (changes.back().setting == IdentitySetting::key_sources && begins_with_sources(stored_, *next)) {
            warnings_.try_emplace(Loss::key_source, fmt::format("{} {}", example, key_source_warning(stored_, *next)));
            if (changes.size() == 1) return;
        }
        const auto effect = describe_changes(changes);
        // The rollback of an added method must not be refused, even if a later route takes that method.
        if (has_lost_method(request, method)) {
            warnings_.try_emplace(Loss::method,
                                  fmt::format("{} uses a different {}, so its retries execute again", example, effect));
            return;
        }
        if (change_.refusal.empty()) {
            change_.refusal = fmt::format("{} would use a different {}{}{}", example, effect, scope_remedy(changes),
                                          key_source_remedy(changes));
        }
        for (auto& source : removed_sources(stored_, *next)) change_.removed_sources.insert(std::move(source));
        change_.routes.insert(static_cast<std::size_t>(next - &next_[0]));
        refused_.push_back(changes);
    }

    /// Returns true if `next` is a new webhook route, on which a retry with `method` receives 401 and is not executed.
    /// Senders use POST, so a POST can have a valid signature even if the stored route did not check it.
    bool is_rejected_as_unsigned(const RouteIdentity& next, std::string_view method) const {
        return next.is_signed_webhook && method != "POST" && is_configured_ && next.id != stored_.id &&
               !stored_.access_rules.contains("signature");
    }

    /// Notes the access rules that `next` lacks, if it finds the records despite `changes`.
    void compare_access_rules(const RouteIdentity& next, const SettingChanges& changes) {
        const auto keeps_record_ids = [&](const SettingChange& change) {
            return change.setting == IdentitySetting::key_sources || change.setting == IdentitySetting::order ||
                   (change.setting == IdentitySetting::route_id && !stored_.scope_has_route);
        };
        if (std::ranges::all_of(changes, keeps_record_ids)) {
            std::ranges::set_difference(stored_.access_rules, next.access_rules,
                                        std::inserter(change_.lost_access_rules, change_.lost_access_rules.end()));
        }
    }

    /// Returns true if a route with the stored ID still matches `request`, but no longer with `method`.
    bool has_lost_method(const ExampleRequest& request, const std::string& method) const {
        return std::ranges::any_of(next_.matches().for_request(request.host, request.path), [&](std::size_t index) {
            const auto& route = next_[index];
            return route.id == stored_.id && !route.methods.empty() && !request.matches(route.match, method) &&
                   request.matches(route.match, route.methods.front());
        });
    }

    /// Lists the reasons why `next` would not find the request's record. `key.from` is the last one.
    SettingChanges changes_for(const ExampleRequest& request, const RouteIdentity& next) const {
        if (stored_.is_unreadable) return {SettingChange{IdentitySetting::stored_format, "unreadable", next.id}};
        auto changes = changed_settings(stored_, next);
        // The completer finds its route by ID, so it still delivers the requests that another route now matches.
        // With another scope, that ID may now belong to another service.
        const auto delivers = [&](std::size_t index) {
            return next_[index].has_completer && next_[index].keys.scope == stored_.keys.scope;
        };
        if (!changes.empty() && !stored_.scope_has_route && std::ranges::any_of(next_.with_id(stored_.id), delivers))
            std::erase_if(changes,
                          [](const SettingChange& change) { return change.setting == IdentitySetting::route_id; });
        // Every route looks for a record under the exact spelling of the path first, so only the others can be lost.
        if (stored_.scope_has_path && !stored_.match.exact_path &&
            (next.match.exact_path ||
             stored_.match.canonical_path(request.path) != next.match.canonical_path(request.path)))
            changes.insert(changes.begin(), {IdentitySetting::match, path_text(stored_.match), path_text(next.match)});
        return changes;
    }

    static std::string path_text(const http::RouteMatch& match) {
        return match.path.value_or(http::PathPattern()).text() + (match.exact_path ? " with exact" : "");
    }

    const RouteIdentity& stored_;
    const IndexedRoutes& next_;
    MatchIndex earlier_;
    const bool is_configured_ = !next_.with_id(stored_.id).empty();
    IdentityChange change_;
    std::vector<SettingChanges> refused_;
    std::map<Loss, std::string> warnings_;  ///< The first example of each kind.
    bool reaches_a_policy_ = false;
    std::size_t examples_ = 0;
    std::size_t examples_with_record_ = 0;
};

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

std::optional<http::RouteMatch> slash_variant(http::RouteMatch match) {
    if (match.exact_path || is_prefix_match(match)) return std::nullopt;
    const auto path = http::PathPattern::parse(toggle_trailing_slash(match.path->text()));
    if (!path) return std::nullopt;
    match.path = *path;
    return match;
}

IdentityChange find_identity_change(const RouteIdentity& stored, const IndexedRoutes& next) {
    return ChangeFinder(stored, next).find();
}

bool RouteConflict::may_have_previous_key(const http::RequestHead& head) const {
    return std::ranges::any_of(change.removed_sources, [&](std::string_view source) {
        // Only a plain header name is tested. For any other source, every request may have the key.
        const bool is_header = base::take_until(source, ':') == "header" && base::is_token(source);
        return !is_header || head.fields.contains(source);
    });
}

bool RouteConflict::affects(std::size_t index, const http::RequestHead& head) const {
    if (!change.routes.contains(index)) return false;
    const auto is_protected = [&](const auto& method) { return std::ranges::contains(stored.methods, method); };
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
    // The router also gives a route the requests that differ from its pattern only in the trailing slash.
    return !stored.match.exact_path && path != "/" && !matches_stored(stored.match, head, path) &&
           received(toggle_trailing_slash(path));
}

}  // namespace oncegate::routing
