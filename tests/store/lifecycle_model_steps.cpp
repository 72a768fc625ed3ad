#include "store/lifecycle_model_steps.hpp"

#include <algorithm>

namespace oncegate::lifecycle_model {
namespace {

using core::Disposition;
using core::State;

/// The store's clock is fixed. The model expires a lease by changing the record's timestamps.
constexpr std::int64_t now = 1'700'000'000'000;
constexpr std::int64_t lease_ms = 60'000;
constexpr std::int64_t ttl_ms = 86'400'000;

store::StoredRecord to_stored_record(const Row& row) {
    store::StoredRecord record;
    record.state = row.state;
    record.attempt = row.token.attempt;
    record.owner = {row.token.owner};
    record.created_ms = now - lease_ms;
    record.lease_until_ms = row.lease_valid ? now + lease_ms : now;
    record.ttl_ms = ttl_ms;
    record.expires_ms = record.created_ms + ttl_ms;
    return record;
}

store::FencingToken make_token(const Token& token) {
    store::FencingToken full;
    full.owner = {token.owner};
    full.attempt = token.attempt;
    return full;
}

bool is_finished(const Row& row) {
    return row.exists && (row.state == State::completed || row.state == State::not_replayable);
}

bool completes(Disposition disposition) {
    return disposition != Disposition::release && disposition != Disposition::unknown;
}

/// Returns the lowest owner token that is not in use.
std::uint8_t new_owner(const World& world) {
    const auto is_used = [&](std::uint8_t owner) {
        return world.row.token.owner == owner || world.pending.token.owner == owner ||
               std::any_of(world.clients.begin(), world.clients.end(),
                           [&](const Client& client) { return client.token.owner == owner; });
    };
    std::uint8_t owner = 1;
    while (is_used(owner)) ++owner;
    return owner;
}

/// Ends the client's current request and preserves its remaining tries.
void end_request(Client& client) {
    const auto tries_left = client.tries_left;
    client = Client{};
    client.tries_left = tries_left;
}

/// A possible result of sending a request, and whether the upstream executed it.
struct SendResult {
    std::string_view description;
    core::UpstreamOutcome outcome;
    bool executed;
};

const SendResult& connect_failure() {
    static const SendResult result{"cannot reach the upstream",
                                   core::Failure{core::Failure::Cause::unreachable, http::SendState::not_sent}, false};
    return result;
}

const std::array<SendResult, 8>& send_results() {
    using core::UpstreamResponse;
    const core::Failure connection_reset{core::Failure::Cause::broken, http::SendState::maybe_processed};
    const auto respond = [](int status, core::Storability storability = core::Storability::replayable) {
        UpstreamResponse response;
        response.status = status;
        response.storability = storability;
        return response;
    };
    static const std::array<SendResult, 8> all{{
        connect_failure(),
        {"is lost before it reaches the upstream", connection_reset, false},
        {"is executed, but the connection is reset", connection_reset, true},
        {"is executed and gets 201", respond(201), true},
        {"is executed and gets a response that is too large to record", respond(201, core::Storability::too_large),
         true},
        {"gets 429 and is not executed", respond(429), false},
        {"gets 502 from a gateway and is not executed", respond(502), false},
        {"is executed, but gets 502 from a gateway", respond(502), true},
    }};
    return all;
}

}  // namespace

void Steps::for_each_successor(const World& world, const Visit& visit) const {
    const Visit checked = [&](const World& next, const Event& event) {
        if (next.violated != Invariant::none || !is_finished(world.row) || next.row == world.row)
            return visit(next, event);
        World invalid = next;
        invalid.violated = Invariant::completed_is_final;
        visit(invalid, event);
    };
    const auto clients = static_cast<std::uint8_t>(world.clients.size());
    for (std::uint8_t index = 0; index < clients; ++index) client_steps(world, index, checked);
    environment_steps(world, checked);
}

void Steps::client_steps(const World& world, std::uint8_t index, const Visit& visit) const {
    const Event event{static_cast<std::uint8_t>(index + 1), {}};
    switch (world.clients[index].phase) {
        case Phase::idle: return arrive(world, index, visit);
        case Phase::claiming:
        case Phase::taking_over: return try_claim(world, index, visit);
        case Phase::claimed: return send(world, index, visit);
        case Phase::sent: return record_result(world, index, visit);
        case Phase::probing: return probe(world, index, visit);
        case Phase::failing: {
            World next = world;
            Client& client = next.clients[index];
            if (finalize(next, client.token, Disposition::complete)) send_recorded(next, client.token);
            end_request(client);
            return visit(next, {event.client, "records the previous attempt as a failure"});
        }
    }
}

void Steps::arrive(const World& world, std::uint8_t index, const Visit& visit) const {
    if (world.clients[index].tries_left == 0) return;
    for (const std::uint8_t proxy : {std::uint8_t{0}, std::uint8_t{1}}) {
        World next = world;
        Client& client = next.clients[index];
        --client.tries_left;
        client.phase = Phase::claiming;
        client.proxy = proxy;
        visit(next, {static_cast<std::uint8_t>(index + 1), proxy == 0 ? "arrives at proxy A" : "arrives at proxy B"});
    }
}

/// Models the single-flight check, the claim and the decision in idempotency/handler.
void Steps::try_claim(const World& world, std::uint8_t index, const Visit& visit) const {
    const auto number = static_cast<std::uint8_t>(index + 1);
    const Client& other = world.clients[1U - index];
    const auto proxy = world.clients[index].proxy;
    World next = world;
    Client& client = next.clients[index];
    const bool running_locally = other.phase != Phase::idle && other.proxy == proxy;
    const bool finalizing_locally =
        world.pending.kind == PendingWrite::Kind::disposition && world.pending.proxy == proxy;
    if (client.phase == Phase::claiming && (running_locally || finalizing_locally)) {
        handle_existing(next, client, State::in_flight);
        return visit(next, {number, "finds a duplicate in flight in the same proxy"});
    }
    const auto existing = claim(next, client);
    if (existing) {
        if (*existing == State::in_flight && !world.row.lease_valid) next.violated = Invariant::lease_expires;
        handle_existing(next, client, *existing);
        return visit(next, {number, "finds an existing record"});
    }
    visit(next, {number, "claims the key"});
    if (world.pending.kind != PendingWrite::Kind::none) return;
    next.pending = {PendingWrite::Kind::lost_claim, proxy, client.token, {}};
    end_request(client);
    visit(next, {number, "claims the key, but the store's reply is lost"});
}

void Steps::handle_existing(World& world, Client& client, State existing) const {
    core::Record record;
    record.state = existing;
    const auto action = rules_.decide(policy_, &record, {.may_wait = false});
    const auto take_over = [&](Phase next_phase) {
        client.phase = Phase::taking_over;
        client.after_take_over = next_phase;
    };
    if (std::holds_alternative<core::TakeOver>(action)) return take_over(Phase::claimed);
    if (std::holds_alternative<core::Probe>(action)) return take_over(Phase::probing);
    if (std::holds_alternative<core::RecordFailure>(action)) return take_over(Phase::failing);
    if (std::holds_alternative<core::Replay>(action)) send_recorded(world, world.row.token);
    end_request(client);
}

/// Models idempotency/execute, which checks the lease before it sends more than the first byte.
void Steps::send(const World& world, std::uint8_t index, const Visit& visit) const {
    const auto number = static_cast<std::uint8_t>(index + 1);
    World renewed = world;
    const bool owns_claim = renewed.clients[index].lease_certain || renew(renewed, renewed.clients[index]);
    const auto finish = [&](const SendResult& result, std::string_view description) {
        World next = renewed;
        Client& client = next.clients[index];
        if (result.executed) execute(next, client.token);
        client.phase = Phase::sent;
        client.disposition = rules_.classify(policy_, result.outcome, client.token.attempt);
        visit(next, {number, description});
    };
    if (!owns_claim) return finish(connect_failure(), "has lost its claim and is not sent");
    for (const auto& result : send_results()) finish(result, result.description);

    // The connection fails during the handoff or just after it. Some servers execute a request from a truncated head.
    for (const std::string_view written : {"P", "POST / HTTP/1.1"}) {
        const core::Failure failure{core::Failure::Cause::broken, rules_.send_state_after(written.size())};
        const bool executed = written.size() > 1;
        finish({{}, failure, executed}, executed ? "is executed from a truncated head" : "fails after its first byte");
        World next = renewed;
        if (executed) execute(next, next.clients[index].token);
        if (failure.state == http::SendState::not_sent) visit(next, {number, "moves to another connection"});
        if (executed || rules_.classify(policy_, failure, 1) == Disposition::release) continue;
        next.violated = Invariant::unsent_is_released;
        visit(next, {number, "blocks its key after sending one byte"});
    }
}

/// Models idempotency/recorder.
void Steps::record_result(const World& world, std::uint8_t index, const Visit& visit) const {
    const auto number = static_cast<std::uint8_t>(index + 1);
    const Client& client = world.clients[index];
    World next = world;
    const bool applied = finalize(next, client.token, client.disposition);
    end_request(next.clients[index]);
    if (applied && completes(client.disposition)) {
        visit(next, {number, "records its response after the client disconnected"});
        send_recorded(next, client.token);
        visit(next, {number, "records its response and sends it to the client"});
    } else {
        visit(next, {number, "ends without recording a response"});
    }
    if (!applied && next.row.state == State::completed) {
        send_recorded(next, next.row.token);
        visit(next, {number, "was superseded and sends the recorded response"});
    }
    if (world.pending.kind != PendingWrite::Kind::none) return;
    next = world;
    next.pending = {PendingWrite::Kind::disposition, client.proxy, client.token, client.disposition};
    end_request(next.clients[index]);
    visit(next, {number, "sends its response while the store is unavailable"});

    // Models idempotency/response/late_reader: the result arrives only after the timeout has been recorded.
    const core::Failure timeout{core::Failure::Cause::timeout, http::SendState::maybe_processed};
    if (rules_.classify(policy_, timeout, client.token.attempt) != Disposition::unknown) return;
    next.pending.kind = PendingWrite::Kind::late_response;
    if (finalize(next, client.token, Disposition::unknown)) visit(next, {number, "times out before its response"});
}

/// Models an outcome probe. The upstream either reports the true outcome or fails with 500.
void Steps::probe(const World& world, std::uint8_t index, const Visit& visit) const {
    const auto number = static_cast<std::uint8_t>(index + 1);
    for (const int status : {world.executed != 0 ? 200 : 404, 500}) {
        World next = world;
        Client& client = next.clients[index];
        switch (core::classify_probe(policy_.ask, status, policy_.ask.not_done_after)) {
            case core::ProbeResult::done:
                if (finalize(next, client.token, Disposition::complete)) send_recorded(next, client.token);
                end_request(client);
                visit(next, {number, "probes the upstream, which reports an execution"});
                break;
            case core::ProbeResult::not_done: {
                const auto proxy = client.proxy;
                const bool released = finalize(next, client.token, Disposition::release);
                end_request(client);
                if (released) client.phase = Phase::claiming;
                if (released) client.proxy = proxy;
                visit(next, {number, "probes the upstream, which reports no execution"});
                break;
            }
            case core::ProbeResult::not_yet:
            case core::ProbeResult::inconclusive:
                finalize(next, client.token, Disposition::unknown);
                end_request(client);
                visit(next, {number, "probes the upstream with an inconclusive result"});
                break;
        }
    }
}

void Steps::environment_steps(const World& world, const Visit& visit) const {
    World later = world;
    later.row.lease_valid = false;
    for (auto& client : later.clients) client.lease_certain = false;
    visit(later, {0, "the lease expires"});

    for (const std::uint8_t proxy : {std::uint8_t{0}, std::uint8_t{1}}) {
        World next = world;
        for (auto& client : next.clients) {
            if (client.phase != Phase::idle && client.proxy == proxy) end_request(client);
        }
        if (world.pending.proxy == proxy) next.pending = {};
        visit(next, {0, proxy == 0 ? "proxy A crashes" : "proxy B crashes"});
    }
    const auto clients = static_cast<std::uint8_t>(world.clients.size());
    for (std::uint8_t index = 0; index < clients; ++index) {
        World next = world;
        if (world.clients[index].lease_certain || !renew(next, next.clients[index])) continue;
        visit(next, {static_cast<std::uint8_t>(index + 1), "has its lease renewed"});
    }
    retry_pending(world, visit);
}

/// Models idempotency/finalizer, which retries a failed write or abandons a claim whose result never arrived.
void Steps::retry_pending(const World& world, const Visit& visit) const {
    const auto& [kind, proxy, token, disposition] = world.pending;
    if (kind == PendingWrite::Kind::none) return;
    World next = world;
    next.pending = {};
    if (kind == PendingWrite::Kind::late_response) {
        visit(next, {0, "the proxy stops waiting for a late response"});
        finalize(next, token, disposition);
        return visit(next, {0, "the proxy records a late response"});
    }
    if (kind == PendingWrite::Kind::disposition) {
        finalize(next, token, disposition);
        return visit(next, {0, "the finalizer writes a pending outcome"});
    }
    if (!finalize(next, {token.owner, 1}, Disposition::release)) finalize(next, {token.owner, 0}, Disposition::unknown);
    visit(next, {0, "the finalizer abandons the uncertain claim"});
}

/// Returns nullopt if the claim succeeds, and otherwise the state of the existing record.
std::optional<State> Steps::claim(World& world, Client& client) const {
    store::Claim claim;
    claim.owner = {new_owner(world)};
    claim.lease = store::milliseconds(lease_ms);
    claim.ttl = store::milliseconds(ttl_ms);
    claim.take_over_unknown =
        client.phase == Phase::taking_over || policy_.unknown_outcome == core::UnknownOutcome::retry;
    const auto row = to_stored_record(world.row);
    const auto* before = world.row.exists ? &row : nullptr;
    const auto decision = rules_.decide_claim(before, claim, row.fingerprint, now);
    if (decision == store::ClaimDecision::existing) return rules_.effective_state(row, now).value_or(State::tombstone);
    const auto record = store::begin_attempt(before, decision, claim, row.fingerprint, now);
    world.row = Row{true, record.state, {record.owner[0], static_cast<std::uint8_t>(record.attempt)}, true, 0};
    client.token = world.row.token;
    client.lease_certain = true;
    client.phase = decision == store::ClaimDecision::take_over && client.phase == Phase::taking_over
                       ? client.after_take_over
                       : Phase::claimed;
    client.after_take_over = Phase::idle;
    return std::nullopt;
}

bool Steps::renew(World& world, Client& client) const {
    if (client.token == Token{}) return false;
    const auto row = to_stored_record(world.row);
    store::Renew renewal;
    renewal.token = make_token(client.token);
    const auto transition = rules_.renew(renewal, world.row.exists ? &row : nullptr);
    if (transition == store::Transition::stale) return false;
    if (transition == store::Transition::write) world.row.lease_valid = true;
    client.lease_certain = true;
    return true;
}

/// Writes the disposition to the record. Returns false if the write is stale.
bool Steps::finalize(World& world, const Token& token, Disposition disposition) const {
    const auto row = to_stored_record(world.row);
    const auto* current = world.row.exists ? &row : nullptr;
    store::Transition transition = store::Transition::stale;
    if (disposition == Disposition::release) {
        store::Release release;
        release.token = make_token(token);
        transition = rules_.release(release, current);
        if (transition == store::Transition::write) world.row = Row{};
    } else if (disposition == Disposition::unknown) {
        store::MarkUnknown unknown;
        unknown.token = make_token(token);
        transition = rules_.mark_unknown(unknown, current);
        if (transition == store::Transition::write) {
            world.row.state = State::unknown;
            world.row.lease_valid = false;
        }
    } else {
        store::Complete complete;
        complete.token = make_token(token);
        complete.state = disposition == Disposition::complete_unreplayable ? State::not_replayable : State::completed;
        transition = rules_.complete(complete, current);
        if (transition == store::Transition::write) {
            world.row.state = complete.state;
            world.row.lease_valid = false;
            world.row.response = ++world.responses;
        }
    }
    return transition != store::Transition::stale;
}

/// Counts an execution by the upstream. A `retry` policy allows one per attempt. Other policies allow one in total.
void Steps::execute(World& world, const Token& token) const {
    const bool retries = policy_.unknown_outcome == core::UnknownOutcome::retry;
    const auto attempt = static_cast<std::uint8_t>(1U << token.attempt);
    if (retries && (world.executed & attempt) != 0) world.violated = Invariant::one_execution_per_attempt;
    if (!retries && world.executed != 0) world.violated = Invariant::one_execution;
    world.executed |= attempt;
}

/// Sends the attempt's response to a client as the recorded response. Checks that all clients get the same response.
void Steps::send_recorded(World& world, const Token& token) {
    const auto response = world.row.token == token ? world.row.response : ++world.responses;
    if (world.sent_response != 0 && world.sent_response != response) world.violated = Invariant::one_response;
    world.sent_response = response;
}

}  // namespace oncegate::lifecycle_model
