#include "config/coverage.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <map>
#include <span>

#include "base/text/ascii.hpp"
#include "base/text/fold.hpp"
#include "config/format.hpp"
#include "config/record_identity.hpp"
#include "core/key/key.hpp"
#include "core/key/source.hpp"
#include "http/field_values.hpp"
#include "http/form/form.hpp"
#include "http/routing/cors.hpp"
#include "http/routing/variants.hpp"
#include "http/target.hpp"

namespace oncegate::config {

namespace {

bool is_same_server(const base::Endpoint& a, const base::Endpoint& b) {
    if (!a.unix_path.empty() || !b.unix_path.empty()) return a.unix_path == b.unix_path;
    const auto name = [](std::string_view host) {
        if (host.ends_with('.')) host.remove_suffix(1);
        const bool is_loopback = host.starts_with("127.") || host == "::1" || host == "0.0.0.0" || host == "::";
        return is_loopback ? "localhost" : host;
    };
    return a.port == b.port && base::iequals(name(a.host), name(b.host));
}

const http::PathPattern& path_pattern(const Route& route) {
    static const http::PathPattern any;
    return route.match.path ? *route.match.path : any;
}

bool is_subtree(const Route& route) { return path_pattern(route).text().ends_with("/**"); }

/// Returns the path that a client sends on `route` to reach `upstream_path`, or nullopt if there is none. Like
/// PathPattern::respell(), it ignores case and accepts a suffix.
std::optional<std::string> client_path(const Route& route, std::string_view upstream_path) {
    const auto& [prefix, to] = route.rewrite;
    if (prefix == to) return std::string(upstream_path);
    if (!base::iequals(upstream_path.substr(0, to.size()), to)) return std::nullopt;
    const auto rest = upstream_path.substr(to.size());
    if (!rest.empty() && rest.find_first_of("/.") != 0) return std::nullopt;
    return prefix.empty() && rest.empty() ? "/" : std::string(prefix).append(rest);
}

/// Returns true if a request has the same record on both routes, and their policies differ only in `ignored` settings.
bool has_same_policy(const Route& a, const Route& b, std::span<const std::string_view> ignored = {}) {
    if (&a == &b) return true;
    if (a.policy->stores_requests()) return false;  // Each route has its own queue.
    using Kind = core::ScopePart::Kind;
    const auto is_equal = [&](const PolicyValue& x, const PolicyValue& y) {
        return x.value == y.value || std::ranges::count(ignored, x.key) > 0;
    };
    return !has_kind(a.policy->scope, Kind::path) && !has_kind(a.policy->scope, Kind::method) && a.jwt == b.jwt &&
           identity_difference(a, b).empty() && std::ranges::equal(a.policy_values, b.policy_values, is_equal);
}

bool has_exact_receipts(const Route& route) { return route.match.exact_path && route.policy && route.policy->receipts; }

/// Returns true if `route` differs from `general` only in that it enables receipts for one exact path. A request then
/// skips no protection if it uses `general`, where it has the same record.
bool only_adds_receipts(const Route& route, const Route& general) {
    constexpr auto implied = std::to_array<std::string_view>({"preset", "receipts", "unknown_outcome", "lease"});
    return has_exact_receipts(route) && general.policy && !general.policy->receipts &&
           route.upstream == general.upstream && route.authorize == general.authorize &&
           route.signature == general.signature && has_same_policy(route, general, implied);
}

/// Compares the readings of one request with the protected routes.
class BypassCheck {
 public:
    BypassCheck(const Config& config, const http::RouteTable& table, std::size_t selected,
                const http::RequestHead& head, RequestDetails details)
        : config_(config), table_(table), selected_(config.routes[selected]), head_(head), details_(details) {}

    /// Returns the reason to reject the request if the upstream executes it as `method`. If `only_access` is true,
    /// routes that do not authenticate or authorize the client are ignored.
    std::optional<std::string> find(std::string_view method, bool only_access = false) {
        for (const auto& route : config_.routes) {
            if (&route == &selected_ && method == head_.method) continue;
            const bool has_policy = route.deduplicates(method) && (route.jwt || !only_access);
            if (!route.authorize && !route.signature && !has_policy) continue;
            if (!route.match.matches_method(method) || !route.match.resembles_headers(head_.fields)) continue;
            if (auto reason = compare(route, method)) return reason;
        }
        // Frameworks serve HEAD with the GET handler.
        return method == "HEAD" ? find("GET", only_access) : std::nullopt;
    }

    /// Returns true if the body may be a form in which a method override would skip a protection.
    bool needs_form() {
        if (head_.method != "POST") return false;
        const auto type = base::to_lower(head_.fields.combined("Content-Type").value_or(""));
        const auto is_type = [&](std::string_view name) { return type.find(name) != std::string::npos; };
        if (!type.empty() && !is_type(http::urlencoded_type) && !is_type("multipart/")) return false;
        // Rack also parses a body without a type as a form. Only an attacker would send a streamed form in this way.
        const bool only_access = type.empty() && details_.is_streamed;
        return std::ranges::any_of(table_.methods(), [&](const std::string& method) {
            return method != head_.method && find(method, only_access).has_value();
        });
    }

 private:
    using Readings = std::optional<std::vector<std::string>>;

    /// Returns false if the path lacks a literal segment of `route`, so that none of its readings can match the route.
    bool has_literals(const Route& route, bool is_rewritten) {
        // This header can cut the path inside an escape.
        if (head_.fields.contains("SCRIPT_NAME")) return true;
        auto& folded = is_rewritten ? rewritten_folded_ : folded_;
        if (folded.empty()) folded = base::fold(path(is_rewritten));
        for (std::string_view rest = path_pattern(route).text(); !rest.empty();) {
            const auto segment = base::take_until(rest, '/');
            const auto stem = segment.substr(0, segment.find_first_of(";.%{*"));
            const bool is_replaced = route.rewrite.changes_paths() && route.rewrite.prefix.find(stem) != stem.npos;
            if (!is_replaced && folded.find(base::to_lower(stem)) == std::string::npos) return false;
        }
        return true;
    }

    /// Returns the reason to reject the request if one of its paths reaches `route` and skips a protection.
    std::optional<std::string> compare(const Route& route, std::string_view method) {
        // On a common server, the rewritten paths decide which handler runs.
        const bool rewrites = (route.rewrite.changes_paths() || selected_.rewrite.changes_paths()) &&
                              share_a_server(config_, route, selected_);
        const bool is_rewritten = rewrites && selected_.rewrite.changes_paths();
        // Readings are expensive and limited, so the conditions that do not depend on them come first.
        if (!has_literals(route, is_rewritten)) return std::nullopt;
        if (!skips_protection(route, method, false) && !skips_protection(route, method, true)) return std::nullopt;
        if (!route.match.matches_host(host_) && !reaches_application(route, true)) return std::nullopt;
        Readings normalized;
        if (route.match.exact_path) normalized.emplace(1, http::normalize_path(path(is_rewritten)));
        const auto& paths = normalized ? normalized : readings(is_rewritten);
        if (!paths) {
            if (!bypass_host(route, method, path_pattern(route).text(), false, rewrites)) return std::nullopt;
            return "The path has too many possible interpretations. Send it in its simplest form.";
        }
        for (const auto& reading : *paths) {
            const auto spelled = spell(route, reading, rewrites);
            if (!spelled) continue;
            const auto own = rewrites ? client_path(selected_, reading) : reading;
            const bool is_own = own && path_pattern(selected_).matches(*own) && selected_.match.matches_method(method);
            if (const auto host = bypass_host(route, method, *spelled, is_own, rewrites))
                return explain(route, method, *host);
        }
        return std::nullopt;
    }

    /// Returns the path under which `route` would match `reading`, or nullopt if it does not resemble the route.
    static std::optional<std::string> spell(const Route& route, std::string_view reading, bool rewrites) {
        const auto translated = rewrites ? client_path(route, reading) : std::nullopt;
        if (rewrites && !translated) return std::nullopt;
        if (translated) reading = *translated;
        if (route.match.exact_path && !path_pattern(route).matches(reading)) return std::nullopt;
        return path_pattern(route).respell(reading);
    }

    /// Returns a host under which `path` selects `route`, if the request would skip one of that route's protections.
    /// `is_own` is true if the selected route also matches this reading.
    std::optional<std::string_view> bypass_host(const Route& route, std::string_view method, std::string_view path,
                                                bool is_own, bool rewrites) {
        if (is_own && spells_out_variant(route, selected_)) return std::nullopt;
        // An earlier route is compared separately. One for an exact path ignores variants, so it must not hide `route`.
        const auto is_other_resource = [&](std::size_t index) {
            const auto& earlier = config_.routes[index];
            return earlier.match.exact_path && &earlier != &route && !selected_.match.exact_path &&
                   !path_pattern(earlier).matches(http::normalize_path(this->path(false)));
        };
        for (const std::string_view host : {host_, std::string_view(route.match.host)}) {
            if (!route.match.matches_host(host)) continue;
            const auto first = table_.find(method, host, path, head_.fields, is_other_resource);
            if (first && &config_.routes[*first] < &route) continue;
            const bool is_other_host = !route.match.matches_host(host_) || !selected_.match.matches_host(host);
            const bool is_alias = rewrites && route.rewrite != selected_.rewrite;
            if ((is_other_host || is_alias) && !reaches_application(route, is_other_host)) continue;
            const bool is_declared = is_own && (is_alias || (is_other_host && !selected_.match.host.empty()));
            if (is_declared && is_exception(route, selected_)) continue;
            if (skips_protection(route, method, is_declared && covers_paths(route, selected_))) return host;
        }
        return std::nullopt;
    }

    /// Returns true if the request can reach the application behind `route`. Most applications ignore the host.
    bool reaches_application(const Route& route, bool is_other_host) {
        if (!share_a_server(config_, route, selected_)) return false;
        if (!route.match.exact_host) return true;
        const auto sent = sent_host(route);
        if (!is_other_host) return sent.empty() || sent_host(selected_).empty() || route.host == selected_.host;
        if (hosts_.empty()) {
            hosts_ = http::host_readings(head_, details_.is_trusted_peer || !selected_.forwarding_headers);
            hosts_.emplace_back(sent_host(selected_));
        }
        const auto [cached, is_new] = receives_host_.try_emplace(&route);
        if (!is_new) return cached->second;
        cached->second = std::ranges::any_of(hosts_, [&](const std::string& host) {
            if (host.empty()) return false;
            if (route.host != selected_.host && base::iequals(host, sent)) return true;
            return !base::iequals(host, host_) && route.match.matches_host(host);
        });
        return cached->second;
    }

    /// Returns the host name that `route` sends to its upstream, or an empty view if it sends the client's.
    std::string_view sent_host(const Route& route) const {
        if (route.host.kind != HostRule::Kind::upstream) return http::extract_host(route.host.name);
        return http::extract_host(config_.upstreams[route.upstream].servers.front().authority);
    }

    /// `is_counterpart` is true if the selected route serves the same paths under another host or prefix, as two
    /// tenants do. Its own protection of each kind then replaces that of `route`.
    bool skips_protection(const Route& route, std::string_view method, bool is_counterpart) const {
        const auto skips = [&](const auto& wanted, const auto& applied) {
            return wanted && (is_counterpart ? !applied : wanted != applied);
        };
        if (skips(route.authorize, selected_.authorize) || skips(route.signature, selected_.signature)) return true;
        if (!route.deduplicates(method)) return false;
        const bool has_policy = selected_.deduplicates(head_.method);
        if (has_policy && !is_counterpart && has_same_policy(route, selected_)) return false;
        if (has_policy && only_adds_receipts(route, selected_)) return false;
        const auto& key = route.policy->key;
        const bool has_token = route.jwt && head_.fields.contains(route.jwt->header);
        if (has_policy && (is_counterpart || is_replaced(route, method)))
            return (has_token && !selected_.jwt) || (route.policy->key.required && !selected_.policy->key.required &&
                                                     !has_key_in_head(selected_.policy->key, head_));
        // The body is not read yet, so it may contain a key.
        return route.policy->key.required || core::reads_body(key) || core::uses_signed_content(key) || has_token ||
               has_key_in_head(key, head_);
    }

    /// Returns true if select_route() has moved the request from `route`, a prefix route, to a more specific one.
    bool is_replaced(const Route& route, std::string_view method) const {
        if (method != head_.method || !is_subtree(route) || (route.jwt && route.jwt != selected_.jwt)) return false;
        const auto found = table_.find(head_);
        return found && &config_.routes[*found] == &route;
    }

    std::string explain(const Route& route, std::string_view method, std::string_view host) const {
        if (head_.method == "HEAD" && method == "GET") return "HEAD is not allowed here. Send the request as GET.";
        if (method != head_.method)
            return fmt::format("A method override is not allowed here. Send the request as {}.", method);
        if (host != host_) {
            return host.empty() ? "This request must be sent to another host."
                                : fmt::format("This request must be sent to the host {}.", host);
        }
        if (!route.match.matches_headers(head_.fields)) {
            const auto name = [](const http::FieldView& field) { return std::string(field.name); };
            return fmt::format("Send {} exactly once and in the documented form, and do not list it in Connection.",
                               comma_separated(route.match.headers, name));
        }
        return fmt::format(
            "The path is a variant of {}. Send it in exactly that form, with the same case and slashes and without a "
            "suffix.",
            path_pattern(route).text());
    }

    std::string path(bool rewritten) const {
        const auto sent = http::split_target(head_.target).path;
        return (rewritten ? selected_.rewrite.apply(sent) : std::nullopt).value_or(std::string(sent));
    }

    /// Computes the readings on first use, because many requests are compared with no route.
    const Readings& readings(bool rewritten) {
        auto& cached = rewritten ? rewritten_readings_ : readings_;
        if (!cached) cached.emplace(http::path_readings(path(rewritten), head_.fields));
        return *cached;
    }

    const Config& config_;
    const http::RouteTable& table_;
    const Route& selected_;
    const http::RequestHead& head_;
    RequestDetails details_;
    std::string_view host_ = http::extract_host(http::effective_host(head_));
    std::optional<Readings> readings_;
    std::optional<Readings> rewritten_readings_;
    std::string folded_;
    std::string rewritten_folded_;
    std::vector<std::string> hosts_;
    std::map<const Route*, bool> receives_host_;  ///< Whether `hosts_` contains the host of a route.
};

/// Returns the request that a preflight announces. A preflight has only the names of its headers, so each of them gets
/// the value that `match` requires, or else an empty value.
http::RequestHead announced_request(http::RequestHead head, std::string_view method, const http::RouteMatch& match) {
    head.method = method;
    const auto names = head.fields.combined("Access-Control-Request-Headers").value_or("");
    http::Fields matched;  // Setting them in `head` for each repetition of a name would take quadratic time.
    http::for_each_element(names, [&](std::string_view name) {
        if (const auto value = match.headers.find(name)) {
            if (!matched.contains(name)) matched.add(name, *value);
        } else if (!name.empty()) {
            head.fields.add(name, "");
        }
    });
    for (const auto [name, value] : matched) head.fields.set(name, value);
    return head;
}

/// Returns the route that `head` would use without the routes that only add receipts to it.
std::optional<std::size_t> find_without_receipts(const Config& config, const http::RouteTable& table,
                                                 const http::RequestHead& head) {
    const auto& routes = config.routes;
    const auto general = table.find(head, [&](std::size_t index) { return has_exact_receipts(routes[index]); });
    if (!general || !routes[*general].deduplicates(head.method)) return std::nullopt;
    const auto confirmed =
        table.find(head, [&](std::size_t index) { return only_adds_receipts(routes[index], routes[*general]); });
    return confirmed && *confirmed == *general ? std::optional(*general) : std::nullopt;
}

}  // namespace

bool has_key_in_head(const core::KeyRule& rule, const http::RequestHead& head) {
    const auto is_absent = [&](const core::KeyLocation& part) {
        return core::extract(part, head, {}).kind == core::ExtractedKey::Kind::absent;
    };
    return std::ranges::any_of(rule.from, [&](const auto& parts) { return std::ranges::none_of(parts, is_absent); });
}

bool share_a_server(const Config& config, const Route& a, const Route& b) {
    if (a.upstream == b.upstream) return true;
    const auto& servers = config.upstreams[a.upstream].servers;
    return std::ranges::find_first_of(servers, config.upstreams[b.upstream].servers, is_same_server) != servers.end();
}

bool covers_paths(const Route& route, const Route& other) {
    const auto& text = path_pattern(other).text();
    const auto path = client_path(route, other.rewrite.apply(text).value_or(text));
    return path && path_pattern(route).matches(*path) && (is_subtree(route) || !is_subtree(other));
}

bool is_exception(const Route& route, const Route& other) {
    return &other < &route && route.match.matches_host(other.match.host) &&
           path_pattern(route).matches(path_pattern(other).text()) && covers_paths(route, other) &&
           !covers_paths(other, route);
}

bool has_edits_of(const Route& route, const Route& origin, const std::string& target) {
    return route.host == origin.host && route.forwarding_headers == origin.forwarding_headers &&
           route.request_headers == origin.request_headers &&
           route.rewrite.apply(target).value_or(target) == origin.rewrite.apply(target).value_or(target);
}

bool spells_out_variant(const Route& route, const Route& other) {
    const auto& text = path_pattern(other).text();
    return (is_subtree(route) || !is_subtree(other)) && route.rewrite == other.rewrite &&
           !path_pattern(route).matches(text) && path_pattern(route).respell(text);
}

http::RouteTable make_route_table(const Config& config) {
    std::vector<http::RouteMatch> matches;
    for (const auto& route : config.routes) matches.push_back(route.match);
    return http::RouteTable(std::move(matches));
}

std::optional<std::string> find_bypass(const Config& config, const http::RouteTable& table, std::size_t selected,
                                       const http::RequestHead& head, RequestDetails details, bool* needs_form) {
    if (config.routes[selected].rewrite.changes_paths() &&
        !http::PrefixRewrite::is_safe_path(http::split_target(head.target).path))
        return "The path must not contain a '.' or '..' segment, or a segment that starts with a backslash.";
    BypassCheck check(config, table, selected, head, details);
    for (const auto& method : http::method_overrides(head, table.methods())) {
        if (auto reason = check.find(method)) return reason;
    }
    if (auto reason = check.find(head.method)) return reason;
    if (needs_form != nullptr) *needs_form = check.needs_form();
    return std::nullopt;
}

Selection select_route(const Config& config, const http::RouteTable& table, const http::RequestHead& head,
                       RequestDetails details, bool* needs_form) {
    Selection selection{table.find(head)};
    if (selection.route) selection.bypass = find_bypass(config, table, *selection.route, head, details, needs_form);
    if (selection.route && !selection.bypass) return selection;
    // The upstream may give such a path to a handler without receipts, so it must not be sent twice.
    const auto general = find_without_receipts(config, table, head);
    if (general && !(selection.route && *selection.route == *general) &&
        !find_bypass(config, table, *general, head, details, needs_form))
        return {*general};

    const auto [path, query] = http::split_target(head.target);
    const bool is_unmatched = !selection.route && selection.route.error() == http::RouteTable::Miss::none;
    if (!(is_unmatched || selection.bypass) || path == "/" || !path.starts_with('/')) return selection;

    auto other = head;
    const auto end = head.target.size() - query.size();
    path.ends_with('/') ? other.target.erase(end - 1, 1) : other.target.insert(end, 1, '/');
    const auto index = table.find(other);
    if (!index) return selection;
    const auto& route = config.routes[*index];
    if (route.match.exact_path || !route.deduplicates(head.method) ||
        path_pattern(route).matches(http::normalize_path(path)) ||
        find_bypass(config, table, *index, head, details, needs_form))
        return selection;
    return {index};
}

std::optional<std::vector<core::ScopeValue>> canonical_scope(const Route& route, const http::RequestHead& head,
                                                             const std::vector<core::ScopeValue>& scope) {
    std::optional<std::vector<core::ScopeValue>> canonical;
    for (std::size_t i = 0; i < scope.size(); ++i) {
        const auto kind = route.policy->scope[i].kind;
        std::string value;
        if (kind == core::ScopePart::Kind::path) value = route.match.canonical_path(scope[i].value.value_or(""));
        if (kind == core::ScopePart::Kind::method) {
            const auto methods = http::method_overrides(head, route.enforced_methods);
            const auto enforced = std::ranges::find_first_of(methods, route.enforced_methods);
            if (enforced != methods.end()) value = *enforced;
        }
        if (value.empty() || value == scope[i].value) continue;
        if (!canonical) canonical = scope;
        (*canonical)[i].value = std::move(value);
    }
    return canonical;
}

std::optional<std::size_t> announced_route(const http::RouteTable& routes, const Config& config,
                                           const http::RequestHead& head, AnnouncedFilter accepts) {
    const auto method = http::preflight_method(head);
    if (!method) return std::nullopt;
    for (std::size_t index = 0; index < config.routes.size(); ++index) {
        const auto& route = config.routes[index];
        if (route.match.headers.empty()) continue;
        const auto request = announced_request(head, *method, route.match);
        const auto found = select_route(config, routes, request).route;
        if (found && *found == index && accepts(route, request)) return index;
    }
    const auto request = announced_request(head, *method, {});
    const auto found = select_route(config, routes, request).route;
    if (found.has_error() || !accepts(config.routes[*found], request)) return std::nullopt;
    return *found;
}

std::optional<std::size_t> preflight_route(const http::RouteTable& routes, const Config& config,
                                           const http::RequestHead& head) {
    return announced_route(routes, config, head,
                           [](const Route& route, const http::RequestHead&) { return route.cors.has_value(); });
}

}  // namespace oncegate::config
