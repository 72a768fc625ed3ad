#include "idempotency/lookup/lookup.hpp"

#include <fmt/format.h>

#include "async/with_timeout.hpp"
#include "base/text/ascii.hpp"
#include "proxy/subrequest.hpp"
#include "upstream/connection_auth.hpp"

namespace oncegate::idempotency {

namespace {

constexpr std::chrono::seconds lookup_timeout{2};
constexpr std::size_t max_lookup_body_bytes = 1U << 20;

/// Returns the lookup with its trace and the headers that can affect its result. A header that the route sets may be
/// one.
http::RequestHead lookup_head(const proxy::RequestContext& request) {
    const auto& policy = *request.route.policy;
    auto head = request.upstream_head();
    head.method = "GET";
    head.target = policy.credentials.lookup.value().get;
    head.fields.remove_if([&](const http::FieldView& field) {
        const auto is_field = [&](const auto& set) { return base::iequals(set.first, field.name); };
        if (std::ranges::none_of(request.route.request_headers.set, is_field))
            return !core::is_sent_in_lookup(policy, field.name);
        return base::iequals(field.name, "Cookie") || base::cgi_name_starts_with(field.name, "Content-");
    });
    return head;
}

base::Digest cache_key(const proxy::RequestContext& request, const http::RequestHead& head) {
    base::Sha256 hash;
    for (const auto byte : request.snapshot().route(request.route_index).identity_setting)
        hash.update_byte(static_cast<char>(byte));
    for (const auto& server : request.upstream().servers)
        hash.update_prefixed(server.unix_path.empty() ? server.authority : server.unix_path);
    for (const auto field : head.fields) {
        if (base::iequals(field.name, "traceparent") || base::iequals(field.name, "tracestate")) continue;
        hash.update_prefixed(field.name);
        hash.update_prefixed(field.value);
    }
    return hash.finish();
}

void adopt_user(KeyedRequest& keyed, const LookedUpUser& found, bool is_fresh) {
    keyed.identity.lookup = {found.result, is_fresh};
    keyed.fingerprint.caller.reset();
    if (found.result != core::LookupResult::identified) return;
    const auto& setting = keyed.request.snapshot().route(keyed.request.route_index).identity_setting;
    keyed.fingerprint.caller = core::user_digest(setting, keyed.identity.key, found.user);
}

/// Returns the user, or logs why the lookup has named none. `response` is nullopt after the timeout.
LookedUpUser read_lookup(const proxy::RequestContext& request, const http::RequestHead& head,
                         const std::optional<proxy::SubrequestResult>& response) {
    std::optional<int> status;
    auto cause = fmt::format("no response arrived within {} s", lookup_timeout.count());
    if (response && !*response) cause = response->error().message;
    if (response && *response) {
        const auto& received = **response;
        status = received.head.status;
        cause = fmt::format("the status is {}", *status);
        if (status == 200) {
            const auto& rule = request.route.policy->credentials.lookup.value();
            const auto user = core::read_user(rule, head, received.head.fields, received.body);
            if (user) return {core::LookupResult::identified, *user};
            cause = user.error().message;
        }
    }
    const auto result = core::classify_failed_lookup(status);
    // The subject selects the limit on the rate, so that expired tokens cannot hide a wrong setting.
    request.warn(fmt::format("{} identity lookup on route", telemetry::name_of(result)),
                 fmt::format("GET {} named no user, because {}; see credentials.identity", head.target, cause));
    return {result};
}

Task<void> send_lookup(Engine& engine, KeyedRequest& keyed, http::RequestHead head, base::Digest key) {
    const auto& request = keyed.request;
    auto& info = request.info;
    auto& fields = head.fields;
    if (!fields.contains("User-Agent")) fields.add("User-Agent", "oncegate");
    fields.set("Accept", "application/json");
    fields.set("Accept-Encoding", "identity");
    fields.set("Cache-Control", "no-cache, no-store");
    if (request.route.sets_forwarding_headers())
        inject_trace(info.tracing, child_number(telemetry::Dependency::authorization, info.authorization.count()),
                     fields);

    const codec::FetchLimits limits{lookup_timeout, lookup_timeout, max_lookup_body_bytes};
    auto sending = proxy::subrequest(request, request.route.upstream, head, limits, info.authorization, lookup_timeout,
                                     upstream::Balancing::ignored);
    const auto response = co_await async::with_timeout(lookup_timeout, std::move(sending));
    const auto found = read_lookup(request, head, response);
    ++request.metrics().identity_lookups[found.result];
    if (found.result == core::LookupResult::unauthorized)
        keyed.identity.challenge = response.value()->head.fields.combined("WWW-Authenticate").value_or("");
    engine.shared.users.insert(key, found, base::SteadyClock::now());
    adopt_user(keyed, found, true);
}

}  // namespace

bool needs_lookup(const proxy::RequestContext& request) {
    const auto& policy = *request.route.policy;
    if (!policy.credentials.lookup || policy.mode != core::Mode::enforce) return false;
    // The lookup would consume a Kerberos ticket or the nonce of Digest, and the request itself would then fail.
    const auto& fields = request.head().fields;
    const auto token = fields.find("Authorization").value_or("");
    return !token.empty() && fields.count("Authorization") == 1 && !base::iequals(token.substr(0, 7), "Digest ") &&
           upstream::connection_auth(fields) == upstream::ConnectionAuth::none;
}

Task<void> look_up_user(Engine& engine, KeyedRequest& keyed) {
    auto head = lookup_head(keyed.request);
    // A client can remove its token from the forwarded request by listing it in Connection.
    if (!head.fields.contains("Authorization")) co_return;
    const auto key = cache_key(keyed.request, head);
    auto cached = engine.shared.users.find(key, base::SteadyClock::coarse_now());
    if (!cached) {
        auto role = engine.shared.pending_lookups.join(key, engine.executor);
        auto* follower = std::get_if<SingleFlight::Follower>(&role);
        if (follower == nullptr) co_return co_await send_lookup(engine, keyed, std::move(head), key);
        co_await follower->wait(lookup_timeout);
        cached = engine.shared.users.find(key, base::SteadyClock::coarse_now());
    }
    adopt_user(keyed, cached.value_or(LookedUpUser()), false);
}

Task<void> look_up_afresh(Engine& engine, KeyedRequest& keyed) {
    auto head = lookup_head(keyed.request);
    const auto key = cache_key(keyed.request, head);
    return send_lookup(engine, keyed, std::move(head), key);
}

}  // namespace oncegate::idempotency
