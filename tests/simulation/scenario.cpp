#include "simulation/scenario.hpp"

#include <fmt/format.h>

namespace oncegate::simulation {

namespace {

std::string yaml(Time duration) { return fmt::format("{}ms", duration / 1ms); }

std::string_view choose_unknown_outcome(Kind kind) {
    switch (kind) {
        case Kind::content:
        case Kind::hold: return "hold";
        case Kind::ask: return "ask";
        case Kind::fail: return "fail";
        case Kind::retry:
        case Kind::completer: return "retry";
        case Kind::async:
        case Kind::ordered:
        case Kind::token: break;
    }
    return one_of({"hold", "retry"});
}

std::string policy_settings(const Scenario& scenario) {
    std::string text;
    const auto set = [&text](std::string_view name, std::string_view value) {
        text += fmt::format("      {}: {}\n", name, value);
    };
    const auto unknown_outcome = scenario.mixes_policies ? one_of({"hold", "ask", "fail"}) : scenario.unknown_outcome;
    set("scope", "[route]");
    set("lease", yaml(scenario.kind == Kind::content ? longest_lease : one_of<Time>({1s, longest_lease})));
    set("ttl", yaml(scenario.ttl));
    set("tombstone", yaml(scenario.tombstone));
    set("after_ttl", scenario.rejects_expired_keys ? "reject" : "execute");
    set("record", fmt::format("{{ body_limit: {}KiB, respect_no_store: true }}", body_limit >> 10));
    set("unknown_outcome", unknown_outcome);
    if (unknown_outcome == "ask")
        set("ask", fmt::format("{{ get: '/status/{{key}}', not_done_after: {} }}", yaml(scenario.not_done_after)));
    if (!scenario.is_async() && chance(50))
        set("in_flight", fmt::format("{{ action: wait, wait: {} }}", yaml(one_of<Time>({200ms, 1500ms}))));
    if (scenario.stores_requests()) {
        const auto delay = yaml(one_of<Time>({300ms, 1800ms}));
        set("completer", fmt::format("{{ after: {}, attempts: {}, backoff: 100ms..1s }}", delay, random_between(1, 4)));
    }
    if (scenario.is_async()) set("delivery", "async");
    if (scenario.kind == Kind::ordered) set("order", "{ entity: 'json:/entity', sequence: 'json:/sequence' }");
    if (scenario.kind == Kind::token) set("expose_token", "true");
    if (scenario.kind == Kind::content)
        set("key", fmt::format("{{ from: content, content_window: {} }}", yaml(scenario.content_window)));
    return text;
}

}  // namespace

Scenario::Scenario(Kind selected) : kind(selected), unknown_outcome(choose_unknown_outcome(selected)) {
    mixes_policies = kind == Kind::hold && chance(30);
    ttl = one_of<Time>({2s, 5s, 1h, 1h});
    tombstone = one_of<Time>({0s, 0s, 4s, 1h});
    rejects_expired_keys = tombstone > 0s && chance(60);
    if (kind == Kind::content) {
        content_window = one_of<Time>({1s, 1s, 3s});
        ttl = 1h;
    }
    response_timeout = one_of<Time>({300ms, 800ms, 3s});
    not_done_after = one_of<Time>({500ms, 1500ms});
    store_timeout = one_of<Time>({500ms, 2s});
    cache_max_age = one_of<Time>({0s, 900ms, 2s});
    is_encrypted = chance(25);

    instances = random_between(2, 3);
    keys = random_between(3, 8);
    retry_delay = one_of<Time>({100ms, 250ms, 1500ms});
    fault_period = one_of<Time>({5s, 8s, 18s});

    interruption_rate = one_of({0, 0, 2, 8});
    store_error_rate = one_of({0, 0, 3, 15});
    store_delay_rate = one_of({0, 0, 3, 20});
    slow_takeover_rate = one_of({0, 25, 50});
    upstream_fault_rate = one_of({10, 40, 85});
    client_fault_rate = one_of({0, 10, 40});
    operator_rate = one_of({0, 20, 70});
    incidents = one_of({0, 2, 6});
    // Background delivery takes every 307 as a refusal.
    if (!is_async()) redirect_rate = one_of({0, 0, 50});
}

std::string Scenario::configuration() const {
    // The order in which function arguments are evaluated differs between compilers.
    const auto* handoff = one_of({"auto", "auto", "fresh", "reuse"});
    const auto policy = policy_settings(*this);
    return fmt::format(
        R"(server:
  listeners: [{{ bind: '127.0.0.1:8080' }}]
log: {{ format: text }}
store:
  url: sqlite:simulated
  connections: 2
  timeout: {}
  cache: {}
  encryption_key_file: {}
upstreams:
  app:
    servers: ['http://127.0.0.1:3000']
    handoff: {}
    timeouts: {{ connect: 1500ms }}
routes:
  - {{ name: status, match: {{ methods: [GET], path: /status/** }}, upstream: app }}
  - name: pay
    match: {{ methods: [POST], path: {path} }}
    upstream: app
    timeouts: {{ response: {timeout}, body_idle: {timeout} }}
    idempotency:
{policy})",
        yaml(store_timeout), cache_max_age > 0s ? fmt::format("{{ max_age: {} }}", yaml(cache_max_age)) : "{ size: 0 }",
        is_encrypted ? "'" ONCEGATE_TEST_DATA "/simulation-keys.txt'" : "null", handoff,
        fmt::arg("path", kind == Kind::content ? first_target : "/pay/**"), fmt::arg("timeout", yaml(response_timeout)),
        fmt::arg("policy", policy));
}

}  // namespace oncegate::simulation
