#include "store/record_life_steps.hpp"

#include <algorithm>

namespace oncegate::record_life {
namespace {

using core::Disposition;
using core::State;

/// The store's time in every situation: the times of its record are counted from here.
constexpr std::int64_t now = 1'700'000'000'000;
constexpr std::int64_t lease_ms = 60'000;
constexpr std::int64_t ttl_ms = 86'400'000;

store::StoredRecord stored(const Row& row) {
    store::StoredRecord record;
    record.state = row.state;
    record.attempt = row.token.attempt;
    record.owner = {row.token.owner};
    record.created_ms = now - lease_ms;
    record.lease_until_ms = row.lease_stands ? now + lease_ms : now;
    record.expires_ms = record.created_ms + ttl_ms;
    record.remembered_ms = record.expires_ms;
    return record;
}

store::FencingToken hold_of(const Hold& token) {
    store::FencingToken full;
    full.owner = {token.owner};
    full.attempt = token.attempt;
    return full;
}

bool is_finished(const Row& row) {
    return row.there && (row.state == State::completed || row.state == State::not_replayable);
}

bool completes(Disposition verdict) { return verdict != Disposition::release && verdict != Disposition::unknown; }

/// An owner token is used once: the first that nobody has.
std::uint8_t new_owner(const World& world) {
    const auto is_used = [&](std::uint8_t owner) {
        return world.row.token.owner == owner || world.unsettled.token.owner == owner ||
               std::any_of(world.clients.begin(), world.clients.end(),
                           [&](const Client& client) { return client.token.owner == owner; });
    };
    std::uint8_t owner = 1;
    while (is_used(owner)) ++owner;
    return owner;
}

/// No proxy works for this client any more.
void leave(Client& client) {
    const auto tries_left = client.tries_left;
    client = Client{};
    client.tries_left = tries_left;
}

/// How sending a request can end, and whether the upstream has done what it asks for.
struct Ending {
    std::string_view what;
    core::UpstreamOutcome outcome;
    bool executed;
};

const Ending& unreached() {
    static const Ending ending{"cannot reach the upstream",
                               core::Failure{core::Failure::Cause::unreachable, http::SendState::not_sent}, false};
    return ending;
}

const std::array<Ending, 8>& endings() {
    using core::UpstreamResponse;
    const core::Failure broken{core::Failure::Cause::broken, http::SendState::maybe_processed};
    const auto answered = [](int status, core::Storability keeping = core::Storability::replayable) {
        UpstreamResponse answer;
        answer.status = status;
        answer.storability = keeping;
        return answer;
    };
    static const std::array<Ending, 8> all{{
        unreached(),
        {"is lost on its way to the upstream", broken, false},
        {"is executed, and the upstream breaks off", broken, true},
        {"is executed, and answered 201", answered(201), true},
        {"is executed, and answered with more than is kept", answered(201, core::Storability::too_large), true},
        {"is answered 503: nothing was done", answered(503), false},
        {"is answered 502 by a gateway that did not pass it on", answered(502), false},
        {"is executed behind a gateway that answers 502", answered(502), true},
    }};
    return all;
}

}  // namespace

void Steps::from(const World& world, const Visit& visit) const {
    const Visit checked = [&](const World& next, const Event& event) {
        if (next.broken != Promise::kept || !is_finished(world.row) || next.row == world.row) return visit(next, event);
        World broken = next;
        broken.broken = Promise::completed_stands;
        visit(broken, event);
    };
    const auto clients = static_cast<std::uint8_t>(world.clients.size());
    for (std::uint8_t index = 0; index < clients; ++index) from_client(world, index, checked);
    from_outside(world, checked);
}

void Steps::from_client(const World& world, std::uint8_t index, const Visit& visit) const {
    const Event event{static_cast<std::uint8_t>(index + 1), {}};
    switch (world.clients[index].phase) {
        case Phase::idle: return arrive(world, index, visit);
        case Phase::looking:
        case Phase::taking_over: return look(world, index, visit);
        case Phase::claimed: return send(world, index, visit);
        case Phase::sent: return hear(world, index, visit);
        case Phase::asking: return ask(world, index, visit);
        case Phase::failing: {
            World next = world;
            Client& client = next.clients[index];
            if (settle(next, client.token, Disposition::complete)) tell(next, client.token);
            leave(client);
            return visit(next, {event.client, "records the failure of the attempt before as the answer"});
        }
    }
}

void Steps::arrive(const World& world, std::uint8_t index, const Visit& visit) const {
    if (world.clients[index].tries_left == 0) return;
    for (const std::uint8_t proxy : {std::uint8_t{0}, std::uint8_t{1}}) {
        World next = world;
        Client& client = next.clients[index];
        --client.tries_left;
        client.phase = Phase::looking;
        client.proxy = proxy;
        visit(next, {static_cast<std::uint8_t>(index + 1), proxy == 0 ? "arrives at proxy A" : "arrives at proxy B"});
    }
}

/// Exchange::look, with_permit, act_on and take_over.
void Steps::look(const World& world, std::uint8_t index, const Visit& visit) const {
    const auto number = static_cast<std::uint8_t>(index + 1);
    const Client& other = world.clients[1U - index];
    const auto proxy = world.clients[index].proxy;
    World next = world;
    Client& client = next.clients[index];
    const bool runs_here = other.phase != Phase::idle && other.proxy == proxy;
    const bool settles_here = world.unsettled.kind == Unsettled::Kind::verdict && world.unsettled.proxy == proxy;
    if (client.phase == Phase::looking && (runs_here || settles_here)) {
        act_on(next, client, State::in_flight);
        return visit(next, {number, "meets one that runs in the same proxy"});
    }
    const auto standing = claim(next, client);
    if (standing) {
        if (*standing == State::in_flight && !world.row.lease_stands) next.broken = Promise::lease_ends;
        act_on(next, client, *standing);
        return visit(next, {number, "meets the record"});
    }
    visit(next, {number, "claims the key"});
    if (world.unsettled.kind != Unsettled::Kind::nothing) return;
    next.unsettled = {Unsettled::Kind::lost_claim, proxy, client.token, {}};
    leave(client);
    visit(next, {number, "claims the key, and the store's answer is lost"});
}

void Steps::act_on(World& world, Client& client, State standing) const {
    core::Record record;
    record.state = standing;
    const auto action = rules_.decide(policy_, &record, {.may_wait = false});
    const auto take_over = [&](Phase then) {
        client.phase = Phase::taking_over;
        client.after_take_over = then;
    };
    if (std::holds_alternative<core::TakeOver>(action)) return take_over(Phase::claimed);
    if (std::holds_alternative<core::Probe>(action)) return take_over(Phase::asking);
    if (std::holds_alternative<core::RecordFailure>(action)) return take_over(Phase::failing);
    if (std::holds_alternative<core::Replay>(action)) tell(world, world.row.token);
    leave(client);
}

/// Exchange::forward_by: the lease is looked at before the first byte.
void Steps::send(const World& world, std::uint8_t index, const Visit& visit) const {
    const auto number = static_cast<std::uint8_t>(index + 1);
    World held = world;
    const bool ours = held.clients[index].lease_certain || renew(held, held.clients[index]);
    const auto end = [&](const Ending& ending, std::string_view what) {
        World next = held;
        Client& client = next.clients[index];
        if (ending.executed) execute(next, client.token);
        client.phase = Phase::sent;
        client.verdict = rules_.classify(policy_, ending.outcome, client.token.attempt);
        visit(next, {number, what});
    };
    if (!ours) return end(unreached(), "finds its key in other hands, and is not sent");
    for (const auto& ending : endings()) end(ending, ending.what);
}

/// Recording::settle_record.
void Steps::hear(const World& world, std::uint8_t index, const Visit& visit) const {
    const auto number = static_cast<std::uint8_t>(index + 1);
    const Client& client = world.clients[index];
    World next = world;
    const bool applied = settle(next, client.token, client.verdict);
    leave(next.clients[index]);
    if (applied && completes(client.verdict)) {
        visit(next, {number, "is recorded, and its client has gone"});
        tell(next, client.token);
        visit(next, {number, "is recorded, and answered"});
    } else {
        visit(next, {number, "leaves no answer in the record"});
    }
    if (world.unsettled.kind != Unsettled::Kind::nothing) return;
    next = world;
    next.unsettled = {Unsettled::Kind::verdict, client.proxy, client.token, client.verdict};
    leave(next.clients[index]);
    visit(next, {number, "is answered before the store can be told"});
}

/// Exchange::ask. The upstream knows what it has done, or says that it does not.
void Steps::ask(const World& world, std::uint8_t index, const Visit& visit) const {
    const auto number = static_cast<std::uint8_t>(index + 1);
    for (const int status : {world.executed != 0 ? 200 : 404, 500}) {
        World next = world;
        Client& client = next.clients[index];
        switch (core::classify_probe(policy_.ask, status, policy_.ask.not_done_after)) {
            case core::ProbeResult::done:
                if (settle(next, client.token, Disposition::complete)) tell(next, client.token);
                leave(client);
                visit(next, {number, "asks, and hears that it was done"});
                break;
            case core::ProbeResult::not_done: {
                const auto proxy = client.proxy;
                const bool freed = settle(next, client.token, Disposition::release);
                leave(client);
                if (freed) client.phase = Phase::looking;
                if (freed) client.proxy = proxy;
                visit(next, {number, "asks, and hears that it was not done"});
                break;
            }
            case core::ProbeResult::not_yet:
            case core::ProbeResult::unclear:
                settle(next, client.token, Disposition::unknown);
                leave(client);
                visit(next, {number, "asks, and hears nothing of use"});
                break;
        }
    }
}

void Steps::from_outside(const World& world, const Visit& visit) const {
    World later = world;
    later.row.lease_stands = false;
    for (auto& client : later.clients) client.lease_certain = false;
    visit(later, {0, "the lease passes"});

    for (const std::uint8_t proxy : {std::uint8_t{0}, std::uint8_t{1}}) {
        World next = world;
        for (auto& client : next.clients) {
            if (client.phase != Phase::idle && client.proxy == proxy) leave(client);
        }
        if (world.unsettled.proxy == proxy) next.unsettled = {};
        visit(next, {0, proxy == 0 ? "proxy A dies" : "proxy B dies"});
    }
    const auto clients = static_cast<std::uint8_t>(world.clients.size());
    for (std::uint8_t index = 0; index < clients; ++index) {
        World next = world;
        if (world.clients[index].lease_certain || !renew(next, next.clients[index])) continue;
        visit(next, {static_cast<std::uint8_t>(index + 1), "has its lease renewed"});
    }
    settle_late(world, visit);
}

/// The Settler: what a verdict means, and a claim of which nobody knows whether it was made.
void Steps::settle_late(const World& world, const Visit& visit) const {
    const auto& [kind, proxy, token, verdict] = world.unsettled;
    if (kind == Unsettled::Kind::nothing) return;
    World next = world;
    next.unsettled = {};
    if (kind == Unsettled::Kind::verdict) {
        settle(next, token, verdict);
        return visit(next, {0, "the store is told of an earlier outcome"});
    }
    if (!settle(next, {token.owner, 1}, Disposition::release)) settle(next, {token.owner, 0}, Disposition::unknown);
    visit(next, {0, "the claim whose answer was lost is let go"});
}

/// Nothing: the client holds the key now. Else what stands in its way.
std::optional<State> Steps::claim(World& world, Client& client) const {
    store::Claim claim;
    claim.owner = {new_owner(world)};
    claim.lease = store::milliseconds(lease_ms);
    claim.ttl = store::milliseconds(ttl_ms);
    claim.take_over_unknown =
        client.phase == Phase::taking_over || policy_.unknown_outcome == core::UnknownOutcome::retry;
    const auto row = stored(world.row);
    const auto* before = world.row.there ? &row : nullptr;
    const auto granted = rules_.decide_claim(before, claim, row.fingerprint, now);
    if (granted == store::ClaimDecision::existing) return rules_.effective_state(row, now).value_or(State::tombstone);
    const auto ours = store::begin_attempt(before, granted, claim, row.fingerprint, now);
    world.row = Row{true, ours.state, {ours.owner[0], static_cast<std::uint8_t>(ours.attempt)}, true, 0};
    client.token = world.row.token;
    client.lease_certain = true;
    client.phase = granted == store::ClaimDecision::take_over && client.phase == Phase::taking_over
                       ? client.after_take_over
                       : Phase::claimed;
    client.after_take_over = Phase::idle;
    return std::nullopt;
}

bool Steps::renew(World& world, Client& client) const {
    if (client.token == Hold{}) return false;
    const auto row = stored(world.row);
    store::Renew renewal;
    renewal.token = hold_of(client.token);
    const auto step = rules_.renew(renewal, world.row.there ? &row : nullptr);
    if (step == store::Transition::stale) return false;
    if (step == store::Transition::write) world.row.lease_stands = true;
    client.lease_certain = true;
    return true;
}

/// Whether the record now says what the verdict does.
bool Steps::settle(World& world, const Hold& token, Disposition verdict) const {
    const auto row = stored(world.row);
    const auto* there = world.row.there ? &row : nullptr;
    store::Transition step = store::Transition::stale;
    if (verdict == Disposition::release) {
        store::Release release;
        release.token = hold_of(token);
        step = rules_.release(release, there);
        if (step == store::Transition::write) world.row = Row{};
    } else if (verdict == Disposition::unknown) {
        store::MarkUnknown unknown;
        unknown.token = hold_of(token);
        step = rules_.mark_unknown(unknown, there);
        if (step == store::Transition::write) {
            world.row.state = State::unknown;
            world.row.lease_stands = false;
        }
    } else {
        store::Complete complete;
        complete.token = hold_of(token);
        complete.state = verdict == Disposition::complete_unreplayable ? State::not_replayable : State::completed;
        step = rules_.complete(complete, there);
        if (step == store::Transition::write) {
            world.row.state = complete.state;
            world.row.lease_stands = false;
            world.row.answer = ++world.answers;
        }
    }
    return step != store::Transition::stale;
}

/// With `retry` each attempt may execute, once. With the others there is one execution, whatever happens.
void Steps::execute(World& world, const Hold& token) const {
    const bool retries = policy_.unknown_outcome == core::UnknownOutcome::retry;
    const auto attempt = static_cast<std::uint8_t>(1U << token.attempt);
    if (retries && (world.executed & attempt) != 0) world.broken = Promise::attempts_are_executions;
    if (!retries && world.executed != 0) world.broken = Promise::one_execution;
    world.executed |= attempt;
}

/// A client is given the answer of this attempt as the one that is recorded.
void Steps::tell(World& world, const Hold& whose) {
    const auto answer = world.row.token == whose ? world.row.answer : ++world.answers;
    if (world.told != 0 && world.told != answer) world.broken = Promise::one_answer;
    world.told = answer;
}

}  // namespace oncegate::record_life
