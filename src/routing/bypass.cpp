#include "routing/bypass.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <iterator>
#include <map>

#include "base/text/ascii.hpp"
#include "base/text/fold.hpp"
#include "config/format.hpp"
#include "core/key/key.hpp"
#include "core/key/source.hpp"
#include "http/form/form.hpp"
#include "http/routing/variants.hpp"
#include "http/target.hpp"

namespace oncegate::routing {

namespace {

/// Compares the readings of one request with the protected routes. Unless an example says otherwise, a protected
/// route for `/pay` is followed by an unprotected route for `/**`, and both have the same upstream.
class BypassCheck {
 public:
    BypassCheck(const Router& router, std::size_t selected, const http::RequestHead& head, RequestDetails details)
        : router_(router), selected_(config_.routes[selected]), head_(head), details_(details) {}

    /// Returns the reason to reject the request if the upstream executes it as `method`. If `only_access` is true,
    /// routes that do not authenticate or authorize the client are ignored.
    std::optional<Bypass> find(std::string_view method, bool only_access = false) {
        for (const auto index : candidates()) {
            const auto& route = config_.routes[index];
            if (method == head_.method && (&route == &selected_ || is_unreachable_catch_all(route))) continue;
            const bool has_policy = route.deduplicates(method) && (route.jwt || !only_access);
            if (!route.authorize && !route.signature && !has_policy) continue;
            if (!route.match.matches_method(method) || !route.match.resembles_headers(head_.fields)) continue;
            if (auto reason = compare(route, method)) return Bypass{std::move(*reason), &route};
        }
        // Frameworks serve HEAD with the GET handler, so `HEAD /pay` can skip the `authorize` of `GET /pay`.
        return method == "HEAD" ? find("GET", only_access) : std::nullopt;
    }

    /// Returns true if the body may be a form in which a method override would skip a protection, as
    /// `POST /pay` with `_method=DELETE` does if only DELETE is protected.
    bool needs_form() {
        if (head_.method != "POST") return false;
        const auto type = base::to_lower(head_.fields.combined("Content-Type").value_or(""));
        const auto is_type = [&](std::string_view name) { return type.contains(name); };
        if (!type.empty() && !is_type(http::urlencoded_type) && !is_type("multipart/")) return false;
        // Rack also parses a body without a type as a form. Only an attacker would send a streamed form in this way.
        const bool only_access = type.empty() && details_.is_streamed;
        return std::ranges::any_of(table_.methods(), [&](const std::string& method) {
            return method != head_.method && find(method, only_access).has_value();
        });
    }

 private:
    struct Reading {
        std::string path;
        bool is_own;  ///< The pattern of the selected route matches the path.
    };
    using Readings = std::optional<std::vector<Reading>>;
    using Hosts = std::vector<std::string_view>;

    /// Returns true if a reading can have a literal that the folded path lacks. SCRIPT_NAME can cut the path inside an
    /// escape, so that `/%41dmin` is read as `1dmin`.
    bool may_hide_literals() const { return head_.fields.contains("SCRIPT_NAME"); }

    /// Returns true if `route` is a later route for `/**` that no reading of the request can select. That is so if the
    /// path has one reading, and the selected route matches it under any host.
    bool is_unreachable_catch_all(const Route& route) const {
        if (&route < &selected_ || path_pattern(route).text() != "/**" || route.match.exact_path) return false;
        if (route.rewrite.changes_paths() || selected_.rewrite.changes_paths()) return false;
        const auto sent = http::split_target(head_.target).path;
        return selected_.match.host.empty() && http::has_one_reading(sent, head_.fields) &&
               selected_.match.matches(head_.method, host_, sent, head_.fields);
    }

    /// Returns the protected routes that a reading of the path may reach, in the order of the configuration.
    const std::vector<std::size_t>& candidates() {
        constexpr std::size_t min_indexed_routes = 4;  // With fewer, the path often need not be folded at all.
        const auto& all = router_.protected_routes();
        if (all.size() < min_indexed_routes || may_hide_literals()) return all;
        if (candidates_) return *candidates_;
        candidates_ = router_.candidates(folded_path(false));
        if (selected_.rewrite.changes_paths()) {
            std::vector<std::size_t> merged;
            std::ranges::set_union(*candidates_, router_.candidates(folded_path(true)), std::back_inserter(merged));
            candidates_ = std::move(merged);
        }
        return *candidates_;
    }

    /// Returns the reason to reject the request if one of its paths reaches `route` and skips a protection.
    std::optional<std::string> compare(const Route& route, std::string_view method) {
        // On a common server, the rewritten paths decide which handler runs. `POST /old/pay` reaches `/pay` if its
        // route removes the prefix `/old`.
        const bool rewrites = (route.rewrite.changes_paths() || selected_.rewrite.changes_paths()) &&
                              share_a_server(config_, route, selected_);
        const bool is_rewritten = rewrites && selected_.rewrite.changes_paths();
        // Readings are expensive and limited, so the conditions that do not depend on them come first.
        const bool is_checked_by_index = candidates_ && !selected_.rewrite.changes_paths();
        if (!is_checked_by_index && !may_hide_literals() && !router_.has_literals(route, folded_path(is_rewritten)))
            return std::nullopt;
        if (!skips_protection(route, method, false) && !skips_protection(route, method, true)) return std::nullopt;
        if (!route.match.matches_host(host_) && !reaches_application(route, true)) return std::nullopt;
        Readings normalized;
        if (route.match.exact_path)
            normalized.emplace(1, make_reading(http::normalize_path(path(is_rewritten)), is_rewritten));
        const auto& paths = normalized ? normalized : readings(is_rewritten, reads_scripts(route));
        if (!paths) {
            const auto hosts = bypass_hosts(route, method, false, rewrites);
            if (!selecting_host(route, method, path_pattern(route).text(), hosts)) return std::nullopt;
            return "The path has too many possible interpretations. Send it in its simplest form.";
        }
        const bool is_own_method = selected_.match.matches_method(method);
        std::array<std::optional<Hosts>, 2> hosts_by_is_own;
        for (const auto& reading : *paths) {
            const bool is_own = reading.is_own && is_own_method;
            auto& hosts = hosts_by_is_own[is_own ? 1 : 0];
            if (hosts && hosts->empty()) continue;
            const auto spelled = spell(route, reading.path, rewrites);
            if (!spelled) continue;
            if (!hosts) hosts = bypass_hosts(route, method, is_own, rewrites);
            if (const auto host = selecting_host(route, method, *spelled, *hosts)) return explain(route, method, *host);
        }
        return std::nullopt;
    }

    /// Returns the path under which `route` would match `reading`, or nullopt if it does not resemble the route.
    /// The route `/orders/{id}/pay` spells `/Orders/A7/pay.json` as `/orders/A7/pay`.
    static std::optional<std::string> spell(const Route& route, std::string_view reading, bool rewrites) {
        const auto translated = rewrites ? client_path(route, reading) : std::nullopt;
        if (rewrites && !translated) return std::nullopt;
        if (translated) reading = *translated;
        if (route.match.exact_path && !path_pattern(route).matches(reading)) return std::nullopt;
        return path_pattern(route).respell(reading);
    }

    /// Returns the hosts under which a reading that selects `route` would skip one of that route's protections.
    /// `is_own` is true if the selected route also matches the reading.
    Hosts bypass_hosts(const Route& route, std::string_view method, bool is_own, bool rewrites) {
        Hosts hosts;
        // `POST /pay.status` is not a variant of `/pay` if a route has exactly that pattern.
        if (is_own && spells_out_variant(route, selected_)) return hosts;
        for (const std::string_view host : {host_, std::string_view(route.match.host)}) {
            if (!route.match.matches_host(host)) continue;
            const bool is_other_host = !route.match.matches_host(host_) || !selected_.match.matches_host(host);
            const bool is_alias = rewrites && route.rewrite != selected_.rewrite;
            if ((is_other_host || is_alias) && !reaches_application(route, is_other_host)) continue;
            const bool is_declared = is_own && (is_alias || (is_other_host && !selected_.match.host.empty()));
            // `GET /public/a` may use a route for `/public/**` that precedes a protected route for `/**`.
            if (is_declared && is_exception(route, selected_)) continue;
            if (skips_protection(route, method, is_declared && covers_paths(route, selected_))) hosts.push_back(host);
        }
        return hosts;
    }

    /// Returns the first of `hosts` under which no route before `route` matches `path`.
    std::optional<std::string_view> selecting_host(const Route& route, std::string_view method, std::string_view path,
                                                   const Hosts& hosts) {
        // An earlier route is compared separately. One for an exact path ignores variants, so it must not hide `route`:
        // `POST /V1/pay` is compared with `/v1/**` even if an exact route for `/v1/pay` comes first.
        const auto is_other_resource = [&](std::size_t index) {
            const auto& earlier = config_.routes[index];
            return earlier.match.exact_path && &earlier != &route && !selected_.match.exact_path &&
                   !path_pattern(earlier).matches(http::normalize_path(this->path(false)));
        };
        const auto is_earlier = [&](std::optional<std::size_t> index) {
            return index && &config_.routes[*index] < &route;
        };
        for (const auto host : hosts) {
            // Most readings match the same route, and a lookup visits the routes of every host.
            if (is_earlier(last_found_) &&
                config_.routes[*last_found_].match.matches(method, host, path, head_.fields) &&
                !is_other_resource(*last_found_))
                continue;
            last_found_ = table_.find(method, host, path, head_.fields, is_other_resource);
            if (!is_earlier(last_found_)) return host;
        }
        return std::nullopt;
    }

    /// Returns true if the request can reach the application behind `route`. Most applications ignore the host,
    /// so `POST /pay` for b.example reaches a route for a.example. If that route has an exact host, the request must
    /// also name it, for example in a trusted X-Forwarded-Host.
    bool reaches_application(const Route& route, bool is_other_host) {
        if (!share_a_server(config_, route, selected_)) return false;
        if (!route.match.exact_host) return true;
        const auto sent = sent_host(route);
        if (!is_other_host) return sent.empty() || sent_host(selected_).empty() || route.host == selected_.host;
        if (hosts_.empty()) {
            hosts_ = http::host_readings(head_, details_.is_trusted_peer || !selected_.sets_forwarding_headers());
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
        if (route.host.kind != config::HostRule::Kind::upstream) return http::extract_host(route.host.name);
        return http::extract_host(config_.upstreams[route.upstream].servers.front().authority);
    }

    /// `is_counterpart` is true if the selected route serves the same paths under another host or prefix, as two
    /// tenants do. Its own protection of each kind then replaces that of `route`, so `POST /pay` for b.example needs
    /// only the authorization service of b.example.
    bool skips_protection(const Route& route, std::string_view method, bool is_counterpart) const {
        const auto skips = [&](const auto& wanted, const auto& applied) {
            return wanted && (is_counterpart ? !applied : wanted != applied);
        };
        // `POST /PAY` needs the authorization and the signature of `/pay`, even if it has no key.
        if (skips(route.authorize, selected_.authorize) || skips(route.signature, selected_.signature)) return true;
        if (!route.deduplicates(method)) return false;
        const bool has_policy = selected_.deduplicates(head_.method);
        // `POST /PAY` may use a route for `/**` on which it finds the record of `POST /pay`.
        if (has_policy && !is_counterpart && router_.has_same_policy(route, selected_)) return false;
        if (has_policy && router_.only_adds_receipts(route, selected_)) return false;
        const auto& key = route.policy->key;
        const bool has_token = route.jwt && head_.fields.contains(route.jwt->header);
        if (has_policy && (is_counterpart || is_replaced(route, method)))
            return (has_token && !selected_.jwt) || (route.policy->key.required && !selected_.policy->key.required &&
                                                     !has_key_in_head(selected_.policy->key, head_));
        // The body is not read yet, so it may contain a key. `POST /PAY` is accepted only if `/pay` would also
        // have forwarded it without a record.
        return route.policy->key.required || core::reads_body(key) || core::uses_signed_content(key) || has_token ||
               has_key_in_head(key, head_);
    }

    /// Returns true if select_route() has moved the request from `route`, a prefix route, to a more specific one,
    /// as it moves `POST /pay/` from a route for `/**` with another policy to `/pay`.
    bool is_replaced(const Route& route, std::string_view method) const {
        if (method != head_.method || !is_subtree(route) || (route.jwt && route.jwt != selected_.jwt)) return false;
        const auto found = table_.find(head_);
        return found && &config_.routes[*found] == &route;
    }

    std::string explain(const Route& route, std::string_view method, std::string_view host) const {
        if (head_.method == "HEAD" && method == "GET") return "HEAD is not allowed here. Send the request as GET.";
        if (method != head_.method)
            return fmt::format("A method override is not allowed here. Send the request as {}.", method);
        if (host != host_) return "This request must be sent to another host.";
        if (!route.match.matches_headers(head_.fields)) {
            const auto name = [](const http::FieldView& field) { return std::string(field.name); };
            return fmt::format("Send {} exactly once and in the documented form, and do not list it in Connection.",
                               config::comma_separated(route.match.headers, name));
        }
        const auto& pattern = intended_pattern(route);
        if (route.rewrite.changes_paths() || selected_.rewrite.changes_paths() || !has_sent_literals(pattern))
            return "The path is a variant of a protected path. Send it exactly as the API's documentation specifies.";
        return fmt::format(
            "The path is a variant of {}. Send it in exactly that form, with the same case and slashes and without a "
            "suffix.",
            pattern.text());
    }

    /// Returns true if the request's path contains each literal segment of `pattern`, apart from case and escapes.
    /// `/hooks/bot` is a variant of `/hooks/bot;TOKEN`, but its sender must not learn that path.
    bool has_sent_literals(const http::PathPattern& pattern) const {
        const auto sent = base::fold(path(false));
        return std::ranges::all_of(pattern.segments(), [&](const std::string& segment) {
            return segment == "{}" || sent.contains(base::fold(segment));
        });
    }

    /// Returns the pattern that the client should follow. `POST //v1/pay` selects `/v1/pay` and is rejected because one
    /// reading reaches a protected route for `/**`, but that pattern would not tell the client what to correct.
    const http::PathPattern& intended_pattern(const Route& route) const {
        const auto& own = path_pattern(selected_);
        const auto sent = path(false);
        const bool is_misspelled = !own.matches(sent) && own.matches(http::normalize_path(sent));
        return is_misspelled && is_subtree(route) && is_exception(route, selected_) ? own : path_pattern(route);
    }

    std::string path(bool rewritten) const {
        const auto sent = http::split_target(head_.target).path;
        return (rewritten ? selected_.rewrite.apply(sent) : std::nullopt).value_or(std::string(sent));
    }

    const std::string& folded_path(bool rewritten) {
        auto& folded = rewritten ? rewritten_folded_ : folded_;
        if (folded.empty()) folded = base::fold(path(rewritten));
        return folded;
    }

    /// Returns true if `route` is compared with the paths that PHP derives from a script's name. A route with a policy
    /// for `/files/{name}` may serve a file named `index.php`, so only an access rule is a reason to doubt that
    /// reading.
    bool reads_scripts(const Route& route) const {
        return route.authorize || route.signature || route.jwt || is_subtree(selected_) ||
               !selected_.deduplicates(head_.method);
    }

    /// Computes the readings on first use, because many requests are compared with no route.
    const Readings& readings(bool rewritten, bool with_scripts) {
        auto& cached = readings_[rewritten ? 1 : 0][with_scripts ? 1 : 0];
        if (cached) return *cached;
        // A route for `/legacy.php/**` declares that its paths belong to that script.
        const auto keeps_script = [&](std::string_view reading) {
            return !with_scripts || (http::names_script(path_pattern(selected_).text()) &&
                                     make_reading(std::string(reading), rewritten).is_own);
        };
        auto paths = http::path_readings(path(rewritten), head_.fields, std::cref(keeps_script));
        if (!paths) return cached.emplace();
        std::vector<Reading> all;
        for (auto& text : *paths) all.push_back(make_reading(std::move(text), rewritten));
        return cached.emplace(std::move(all));
    }

    Reading make_reading(std::string text, bool rewritten) const {
        const auto own = rewritten ? client_path(selected_, text) : text;
        return {std::move(text), own && path_pattern(selected_).matches(*own)};
    }

    const Router& router_;
    const Config& config_ = router_.config();
    const http::RouteTable& table_ = router_.table();
    const Route& selected_;
    const http::RequestHead& head_;
    RequestDetails details_;
    std::string_view host_ = http::extract_host(http::effective_host(head_));
    std::optional<std::vector<std::size_t>> candidates_;
    std::array<std::array<std::optional<Readings>, 2>, 2> readings_;  ///< By the arguments of readings().
    std::optional<std::size_t> last_found_;  ///< The result of the latest lookup in selecting_host().
    std::string folded_;
    std::string rewritten_folded_;
    std::vector<std::string> hosts_;
    std::map<const Route*, bool> receives_host_;  ///< Whether `hosts_` contains the host of a route.
};

}  // namespace

std::string Bypass::operator_message() const {
    return route == nullptr ? reason : fmt::format("{} The request would bypass the route '{}'.", reason, route->name);
}

std::optional<Bypass> find_bypass(const Router& router, std::size_t selected, const http::RequestHead& head,
                                  RequestDetails details, bool* needs_form) {
    // With `rewrite: { prefix: /api, to: /public }`, `GET /api/../api/a` would leave `/public`.
    if (router.config().routes[selected].rewrite.changes_paths() &&
        !http::PrefixRewrite::is_safe_path(http::split_target(head.target).path))
        return Bypass{"The path must not contain a '.' or '..' segment, or a segment that starts with a backslash."};
    BypassCheck check(router, selected, head, details);
    // The upstream may execute `POST /pay` with `X-HTTP-Method-Override: DELETE` as either method.
    for (const auto& method : http::method_overrides(head, router.table().methods(), core::head_methods(head))) {
        if (auto bypass = check.find(method)) return bypass;
    }
    if (auto bypass = check.find(head.method)) return bypass;
    if (needs_form != nullptr) *needs_form = check.needs_form();
    return std::nullopt;
}

}  // namespace oncegate::routing
