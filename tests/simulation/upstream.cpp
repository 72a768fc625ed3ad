#include "simulation/upstream.hpp"

#include "simulation/world.hpp"

namespace oncegate::simulation {

namespace {

/// How a response is transmitted. The second half of the body follows the first after `gap`.
struct Transmission {
    Time delay{};
    Time gap{};
    bool is_chunked = false;
    bool is_truncated = false;
    std::string fields{};
};

bool upstream_fault() { return world().injects(world().scenario.upstream_fault_rate); }

void close_if_idle(Link& link) {
    if (!link.is_busy) link.close();
}

void transmit(Link& link, const Response& response, const Transmission& how) {
    const auto body = response.body();
    const auto frame = [&how](std::string_view part) {
        return how.is_chunked ? fmt::format("{:x}\r\n{}\r\n", part.size(), part) : std::string(part);
    };
    const auto framing = how.is_chunked ? "Transfer-Encoding: chunked" : fmt::format("Content-Length: {}", body.size());
    auto first = fmt::format("HTTP/1.1 {} Status\r\nX-Response: {}\r\n{}{}\r\n\r\n{}", response.status, response.index,
                             how.fields, framing, frame(body.substr(0, body.size() / 2)));
    auto second = frame(body.substr(body.size() / 2)) + (how.is_chunked ? "0\r\n\r\n" : "");
    after(how.delay, [&link, bytes = std::move(first)] { link.send(bytes); });
    after(how.delay + how.gap, [&link, &response, how, bytes = std::move(second)] {
        if (link.is_closed()) return;
        note(response.key, "upstream: {} response {}, status {}, {} bytes{}", how.is_truncated ? "truncates" : "ends",
             response.index, response.status, response.body().size(), response.is_late ? ", late" : "");
        if (response.attempt != nullptr) {
            response.attempt->is_open = false;
            response.attempt->instance->maybe_interrupt();
        }
        if (how.is_truncated) return link.close();
        link.send(bytes);
        link.is_busy = false;
        world().checker.on_response_sent(response);
        if (upstream_fault()) after(random_between(0ms, 300ms), [&link] { close_if_idle(link); });
    });
}

/// Chooses the status of the response to an executed request.
int choose_status(const Attempt& attempt) {
    const bool is_at_new_target = world().checker.keys[static_cast<std::size_t>(attempt.key)].previous != nullptr;
    if (!is_at_new_target && chance(world().scenario.redirect_rate)) return 307;
    return upstream_fault() && chance(20) ? 500 : 201;
}

/// Chooses the size, the framing and the timing of the response to an executed request.
Transmission choose_transmission(Response& response) {
    const auto timeout = world().scenario.response_timeout;
    Transmission how;
    how.delay = random_between(1ms, chance(25) ? timeout * 3 / 4 : 30ms);
    how.is_chunked = chance(30);
    if (chance(30)) how.gap = random_between(0ms, 200ms);
    if (chance(6)) response.body_bytes = one_of<std::size_t>({70'000, 300'000, 300'000, body_limit + 1});
    if (chance(4)) how.fields = "Cache-Control: no-store\r\n";
    response.is_replayable = how.fields.empty() && response.body_bytes <= body_limit;
    if (response.status == 307) {
        // A redirect that cannot be stored releases the key, so the upstream must not send one after an execution.
        if (!std::exchange(response.is_replayable, true)) response.body_bytes = 0;
        how.fields = fmt::format("Location: {}\r\n", new_target);
    }
    if (upstream_fault()) {
        const int variant = random_between(1, 4);
        if (variant == 1) how.is_truncated = true;
        if (variant == 2) how.gap = timeout + random_between(20ms, 1500ms);
        if (variant == 3) how.delay = timeout + random_between(20ms, 1500ms);
        response.is_late = variant == 2 || variant == 3;
    }
    response.may_be_streamed = response.body_bytes > 256U << 10 || how.is_chunked;
    return how;
}

/// Saves a response with the attempt's token, as an upstream does with `expose_token`.
void commit_response(Attempt& attempt, const std::string& token) {
    auto& response = world().checker.add_response(attempt.key, &attempt, 201);
    response.is_result = true;
    const auto body = fmt::format(R"({{"status":201,"headers":{{"X-Response":"{}"}},"body_text":"{}"}})",
                                  response.index, response.body());
    call_admin_api(fmt::format("PUT /v1/attempts/{}/response", token), body, [&response](const Message* result) {
        note(response.key, "upstream: commit of response {} returned {}", response.index,
             result ? result->status() : 0);
        if (result != nullptr && result->status() == 200) reach(Reached::upstream_commit);
    });
}

}  // namespace

Time Upstream::connect_time() const { return random_between(50us, upstream_fault() && chance(10) ? 2s : 1ms); }

Link* Upstream::accept(Instance& instance) {
    if (now() < down_until) return nullptr;
    auto& link = instance.add_link();
    auto& connection = connections_.emplace_back(Connection{instance, link});
    link.on_data = [this, &connection](std::string_view bytes) { receive(connection, bytes); };
    if (chance(50)) link.reads_from = now() + random_between(0us, 500us);
    // A server that shuts down closes the connections that it has not read from.
    if (upstream_fault() && chance(10)) after(random_between(0us, 300us), [&link] { close_if_idle(link); });
    instance.maybe_interrupt();
    return &link;
}

void Upstream::receive(Connection& connection, std::string_view bytes) {
    auto& link = connection.link;
    const auto& request = connection.reader.message;
    connection.reader.add(bytes);
    if (!connection.reader.has_head()) return;
    const bool is_probe = request.start_line.starts_with("GET ");
    if (!is_probe && connection.attempt == nullptr) {
        connection.attempt = &world().checker.on_request_head(connection.instance, request);
        connection.instance.maybe_interrupt();
    }
    if (!connection.reader.is_complete()) return;
    auto* attempt = std::exchange(connection.attempt, nullptr);
    // The time of the upload counts towards the processing time, which `ask.not_done_after` must exceed.
    if (attempt != nullptr && now() > *attempt->sent + 50ms) link.close();
    if (link.is_closed()) return;
    link.is_busy = true;
    if (is_probe) {
        answer_probe(link, std::stoi(request.start_line.substr(request.start_line.find('-') + 1)));
    } else {
        handle(link, *attempt, request.field("idempotency-token"));
    }
    connection.reader = {};
}

void Upstream::answer_probe(Link& link, int key) {
    reach(Reached::outcome_probe);
    const auto executed = executed_at_.find(key);
    auto status = executed != executed_at_.end() && executed->second <= now() ? 200 : 404;
    if (upstream_fault() && chance(20)) status = 500;
    note(key, "upstream: receives an outcome probe");
    world().checker.on_probe(key);
    Transmission how;
    how.delay = random_between(1ms, upstream_fault() && chance(20) ? 1s : 10ms);
    transmit(link, world().checker.add_response(key, nullptr, status), how);
}

void Upstream::handle(Link& link, Attempt& attempt, const std::string& token) {
    attempt.is_open = true;
    if (!token.empty() && upstream_fault() && chance(30)) return fail_after_checkpoint(link, attempt, token);
    const bool commits = !token.empty() && chance(50);
    if (commits)
        after(random_between(0ms, chance(20) ? 1s : 10ms), [&attempt, token] { commit_response(attempt, token); });
    if (!commits && upstream_fault() && chance(70)) return fail(link, attempt);
    const bool is_async = world().scenario.is_async();
    auto& response = world().checker.add_response(attempt.key, &attempt, choose_status(attempt));
    response.is_result = response.status == 201 || !is_async;
    // An earlier attempt leaves the outcome unknown after a redirect.
    if (response.status == 307) response.is_result = !attempt.is_takeover;
    const auto how = choose_transmission(response);
    // The outcome of a request without a key stays unknown after an error that cannot be stored.
    if (world().scenario.kind == Kind::content && response.status == 500) response.is_result = response.is_replayable;
    execute(attempt, std::min(how.delay, world().scenario.not_done_after - 60ms));
    transmit(link, response, how);
}

/// Ends a request without a result.
void Upstream::fail(Link& link, Attempt& attempt) {
    const auto& scenario = world().scenario;
    Transmission how;
    how.delay = random_between(1ms, 30ms);
    if (chance(30)) {
        attempt.is_refused = true;
        how.fields = "Retry-After: 0\r\n";
        const auto status = one_of({429, 503, scenario.is_async() ? 400 : 409});
        return transmit(link, world().checker.add_response(attempt.key, &attempt, status), how);
    }
    // The handler can continue after its connection has failed.
    const Time longest_delay = scenario.not_done_after - 60ms;
    if (chance(50)) execute(attempt, chance(50) ? longest_delay : random_between(0ms, longest_delay));
    const int gateway_status = scenario.kind == Kind::content ? one_of({502, 524}) : 502;
    if (chance(20)) return transmit(link, world().checker.add_response(attempt.key, &attempt, gateway_status), how);
    if (chance(20)) how.delay = scenario.response_timeout + random_between(0s, 2s);
    after(how.delay, [&link, &attempt] {
        note(attempt.key, "upstream: closes the connection of {}", attempt.request_id);
        attempt.is_open = false;
        chance(50) ? link.reset() : link.close();
    });
}

/// Does part of the work and then returns a status that would otherwise release the key.
void Upstream::fail_after_checkpoint(Link& link, Attempt& attempt, const std::string& token) {
    after(1ms, [this, &link, &attempt, path = fmt::format("PUT /v1/attempts/{}/checkpoint", token)] {
        call_admin_api(path, R"({"name":"charged","state":{}})", [this, &link, &attempt](const Message* result) {
            const bool is_saved = result != nullptr && result->status() == 200;
            if (is_saved) {
                reach(Reached::checkpoint);
                execute(attempt, 0s);
            }
            transmit(link, world().checker.add_response(attempt.key, &attempt, is_saved ? 429 : 502), {});
        });
    });
}

void Upstream::execute(Attempt& attempt, Time delay) {
    note(attempt.key, "upstream: will execute {} in {} ms", attempt.request_id, delay / 1ms);
    world().checker.on_execution(attempt);
    executed_at_.try_emplace(attempt.key, now() + delay);
}

}  // namespace oncegate::simulation
