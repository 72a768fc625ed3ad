#include "idempotency/lookup/lookup.hpp"

#include <fmt/format.h>

#include "base/text/ascii.hpp"
#include "core/credentials/claimed_caller.hpp"
#include "idempotency/lookup/send.hpp"
#include "idempotency/store_call.hpp"
#include "upstream/connection_auth.hpp"
#include "upstream/restart_wait.hpp"

namespace oncegate::idempotency {

namespace {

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

/// The lookup of one request.
struct UserQuery {
    Engine& engine;
    KeyedRequest& keyed;
    http::RequestHead head = lookup_head(keyed.request);
    base::Digest key = cache_key(keyed.request, head);
};

/// Counts a lookup, and logs why it has named no user.
void report_lookup(const UserQuery& query, const LookupOutcome& outcome) {
    const auto& request = query.keyed.request;
    const auto result = outcome.found.result;
    ++request.metrics().identity_lookups[result];
    if (result == core::LookupResult::identified) return;
    // The subject selects the limit on the rate, so that expired tokens cannot hide a wrong setting.
    request.warn(
        fmt::format("{} identity lookup on route", base::name_of(result)),
        fmt::format("GET {} named no user, because {}; see credentials.identity", query.head.target, outcome.cause));
}

/// Sends the lookup, and gives its result to the request and the cache. The caller reports a refused connection,
/// because it may try again.
Task<LookupOutcome> ask_upstream(const UserQuery& query) {
    auto& shared = query.engine.shared;
    auto outcome = co_await send_lookup(shared.lookup_turns, query.keyed.request, query.head);
    if (!outcome.found.is_refused) report_lookup(query, outcome);
    shared.users.insert(query.key, outcome.found, base::SteadyClock::now());
    adopt_user(query.keyed, outcome.found, true);
    query.keyed.identity.challenge = outcome.challenge;
    co_return outcome;
}

/// Adopts the cached result, and returns false if there is none.
bool adopt_cached(const UserQuery& query) {
    const auto cached = query.engine.shared.users.find(query.key, base::SteadyClock::coarse_now());
    if (!cached || cached->is_refused) return false;
    adopt_user(query.keyed, *cached, false);
    return true;
}

/// Like ask_upstream(), but uses the lookup of a concurrent request if there is one.
Task<LookupOutcome> ask_or_follow(const UserQuery& query) {
    auto& shared = query.engine.shared;
    auto role = shared.pending_lookups.join(core::RecordId(query.key), query.engine.executor);
    auto* follower = std::get_if<SingleFlight::Follower>(&role);
    if (follower == nullptr) co_return co_await ask_upstream(query);
    co_await follower->wait(LookupTurns::longest_wait + lookup_timeout);
    const auto found = shared.users.find(query.key, base::SteadyClock::coarse_now()).value_or(LookedUpUser());
    adopt_user(query.keyed, found, false);
    co_return LookupOutcome{found, found.is_refused ? "the connection was refused" : ""};
}

/// Reads the request's record and applies core::waits_for_restart(). After a store error, the result is false.
Task<bool> may_wait_for_restart(const UserQuery& query) {
    const auto& request = query.keyed.request;
    const auto& identity = query.keyed.identity;
    const auto& policy = *request.route.policy;
    auto& store = query.engine.store;
    if (!core::waits_for_restart(policy, store.peek(identity.id).get())) co_return false;
    const std::array ids{std::optional(identity.id), identity.exposed_id};
    for (const auto& id : ids) {
        if (!id) continue;
        const auto found = co_await lookup(request, store, *id);
        if (!found || !core::waits_for_restart(policy, *found ? &**found : nullptr)) co_return false;
    }
    co_return true;
}

/// Repeats a lookup whose connection was refused, until the service is back or `timeouts.connect` has passed.
///
/// The request would otherwise wait after its claim, and the record would have no user. For the same reason, the
/// request does not wait again if this function has given up.
Task<LookupOutcome> ask_after_restart(const UserQuery& query, LookupOutcome outcome) {
    auto& request = query.keyed.request;
    const auto limit = request.upstream().timeouts.connect;
    const auto is_long_outage = [&] {
        return request.worker_config.pool(request.route.upstream).is_unreachable(limit) ||
               request.worker_config.lookup_pool(request.route.upstream).is_unreachable(limit);
    };
    const auto start = base::SteadyClock::now();
    upstream::RestartWait restart(limit);
    while (!is_long_outage()) {
        const bool has_waited = co_await restart.back_off();
        if (!has_waited) break;
        request.restart_waited = std::min(limit, std::chrono::ceil<codec::Timeout>(base::SteadyClock::now() - start));
        if (adopt_cached(query)) co_return LookupOutcome();
        outcome = co_await ask_or_follow(query);
        if (!outcome.found.is_refused) co_return outcome;
    }
    request.restart_waited = limit;
    co_return outcome;
}

}  // namespace

bool needs_lookup(const proxy::RequestContext& request) {
    const auto& policy = *request.route.policy;
    if (!policy.credentials.lookup || policy.mode != core::Mode::enforce) return false;
    // The lookup would consume a Kerberos ticket or a nonce, and the request itself would then fail.
    const auto& fields = request.head().fields;
    const auto token = fields.find("Authorization").value_or("");
    return !token.empty() && fields.count("Authorization") == 1 && !core::may_be_single_use(token) &&
           upstream::connection_auth(fields) == upstream::ConnectionAuth::none;
}

Task<void> look_up_user(Engine& engine, KeyedRequest& keyed) {
    const UserQuery query{engine, keyed};
    // A client can remove its token from the forwarded request by listing it in Connection.
    if (!query.head.fields.contains("Authorization") || adopt_cached(query)) co_return;
    auto outcome = co_await ask_or_follow(query);
    if (!outcome.found.is_refused) co_return;
    const bool may_wait = co_await may_wait_for_restart(query);
    if (may_wait) outcome = co_await ask_after_restart(query, std::move(outcome));
    if (outcome.found.is_refused) report_lookup(query, outcome);
}

Task<void> look_up_afresh(Engine& engine, KeyedRequest& keyed) {
    const UserQuery query{engine, keyed};
    const auto outcome = co_await ask_upstream(query);
    if (outcome.found.is_refused) report_lookup(query, outcome);
}

}  // namespace oncegate::idempotency
