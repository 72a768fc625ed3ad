#include "simulation/reports.hpp"

#include "base/text/ascii.hpp"
#include "simulation/examples/driver.hpp"
#include "simulation/world.hpp"

namespace oncegate::simulation {

namespace {

std::uint64_t count_attempts(const Instance& instance, const auto& matches) {
    std::uint64_t count = 0;
    for (const auto& key : world().checker.keys) {
        for (const auto& attempt : key.attempts) count += attempt.instance == &instance && matches(attempt) ? 1U : 0U;
    }
    return count;
}

bool may_be_stale(const Attempt& attempt) {
    const auto& key = world().checker.key_at(attempt.key);
    const auto& record = key.snapshot.record;
    return attempt.is_superseded || !record || record->state == core::State::tombstone || attempt.record->removed;
}

/// A pause can make the instance time out before it has read a refusal. The outcome is then unknown to it.
bool has_known_refusal(const Attempt& attempt) {
    return attempt.is_refused && attempt.instance->paused_until() < attempt.claimed + world().scenario.response_timeout;
}

bool warning_has_cause(const Instance& instance, std::string_view line) {
    const auto& scenario = world().scenario;
    const auto says = [line](std::string_view text) { return line.contains(text); };
    const auto any_attempt = [&](const auto& matches) { return count_attempts(instance, matches) > 0; };
    if (says("no longer owns"))
        return any_attempt([](const Attempt& attempt) { return !has_known_refusal(attempt) && may_be_stale(attempt); });
    if (says("was not released because"))
        return any_attempt([](const Attempt& attempt) { return attempt.status == 503 || attempt.status == 529; });
    if (says("arrived after the timeout") || says("request was not sent"))
        return !instance.is_undisturbed_since(0s) ||
               any_attempt([](const Attempt& attempt) { return !attempt.has_timely_response; });
    if (says("a route change affects")) return instance.started_with_other_ids;
    if (says("keys execute again") || says("may receive replays")) return !scenario.omits_scope;
    if (says("key reused after its ttl")) return now() >= scenario.ttl;
    if (says("max_in_flight_per_scope") || says("slow client")) return scenario.has_small_budgets;
    if (says("has passed it")) return scenario.kind == Kind::ordered;
    if (says("remains a dead letter")) return !scenario.allows_duplicates();
    if (says("without ordering")) return std::ranges::any_of(world().checker.keys, &Key::lacks_sequence);
    if (says("rejected event")) return scenario.is_async();
    if (says("refused retry")) {
        const auto differs = [](const Key& key) {
            return key.payloads.size() > 1 || key.callers.size() > 1 || key.versions.size() > 1 || key.is_redirected;
        };
        if (says("without a receipt"))
            return any_attempt([](const Attempt& attempt) { return attempt.is_takeover && attempt.status == 404; });
        return scenario.has_receipts && std::ranges::any_of(world().checker.keys, differs);
    }
    if (says("without a receipt")) return std::ranges::any_of(world().checker.keys, &Key::needs_slash);
    return !says("missing receipt") && !says("unprotected write") && !says("repeated write") && !says("event ID") &&
           !says("too large to store");
}

}  // namespace

void check_log_line(const Instance& instance, std::string_view line) {
    const auto kind = world().scenario.kind;
    if (kind == Kind::examples) example::state().log.append(line).append("\n");
    if (kind >= Kind::contention) return;
    for (const auto& key : world().checker.keys)
        expect(!line.contains(key.name), key.index, "{} logged a key: {}", instance.name, line);
    expect(!line.starts_with("warning ") || warning_has_cause(instance, line), all_keys,
           "{} logged without a cause: {}", instance.name, line);
}

void check_metrics(const Instance& instance, telemetry::Metrics& metrics, const std::set<std::string>& routes) {
    using Delivery = telemetry::Metrics::Delivery;
    const auto& scenario = world().scenario;
    if (scenario.kind == Kind::contention || scenario.kind == Kind::tokens) return;
    std::uint64_t takeovers = 0, unrecorded = 0, deliveries = 0;
    for (const auto& name : routes) {
        auto& route = metrics.route(name);
        takeovers += route.takeovers;
        unrecorded += route.unrecorded;
        deliveries += route.deliveries[Delivery::delivered];
    }
    const auto count = [&](const auto& matches) {
        return count_attempts(instance, [&](const Attempt& attempt) {
            const std::string route(world().checker.key_at(attempt.key).route);
            return (scenario.omits_scope || routes.contains(route)) && matches(attempt);
        });
    };
    const auto check = [&](std::string_view name, std::uint64_t value, std::uint64_t least, std::uint64_t most) {
        expect(least <= value && value <= most, all_keys, "{} counted {} {} instead of {} to {}", instance.name, value,
               name, least, most);
    };
    check("takeovers", takeovers, count([](const Attempt& attempt) { return attempt.is_takeover && attempt.sent; }),
          count([](const Attempt& attempt) { return attempt.is_takeover; }));
    if (!instance.is_undisturbed_since(0s)) return;
    check("unrecorded responses", unrecorded, 0, 0);
    if (!scenario.is_async()) return;
    check("deliveries", deliveries, count([](const Attempt& attempt) {
              return attempt.has_timely_response && attempt.record->finished_by == &attempt;
          }),
          count([](const Attempt& attempt) { return attempt.is_executed; }));
}

}  // namespace oncegate::simulation
