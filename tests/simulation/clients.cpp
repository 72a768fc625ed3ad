#include "simulation/clients.hpp"

#include <fmt/ranges.h>

#include "simulation/world.hpp"

namespace oncegate::simulation {

namespace {

bool client_fault() { return world().injects(world().scenario.client_fault_rate); }

bool is_final(const Message& response) {
    const auto code = json_member(response.body, "code");
    if (code == R"("not-replayable")" || code == R"("key-expired")" || code == R"("key-reused")") return true;
    return response.field("idempotent-replayed") == "true" || response.status() < 300 || response.status() == 500;
}

std::string record_path(const Key& key) { return fmt::format("/v1/records/{:02x}", fmt::join(key.id, "")); }

/// Changes the record of `key`. `record` is the record as the operator has read it.
void change_record(Key& key, const std::string& record) {
    const auto state = json_member(record, "state");
    const bool is_dead_letter = state == R"("undelivered")";
    auto& call = key.operator_calls.emplace_back();
    call.started = now();
    call.action = state == R"("unknown")" ? one_of({"release", "resolve"}) : "release";
    if (is_dead_letter) call.action = one_of({"redeliver", "redeliver", "redeliver", "resolve", "release"});

    auto body = fmt::format(R"({{"reason":"test","if":{{"state":{},"attempt":{},"created_at":{}}})", state,
                            json_member(record, "attempt"), json_member(record, "created_at"));
    if (call.action == "release") body += R"(,"state":)" + state;
    if (call.action == "redeliver") call.allows_duplicate = chance(30) || !world().injects(100);
    if (call.allows_duplicate) body += R"(,"maybe_executed":true)";
    if (call.action == "resolve") {
        const auto& response = world().checker.add_response(key.index, nullptr, 200);
        body += fmt::format(R"(,"status":200,"headers":{{"X-Response":"{}"}},"body_text":"{}")", response.index,
                            response.body());
    }
    note(key.index, "operator: {} of the {} record{}", call.action, state, call.allows_duplicate ? ", forced" : "");
    call_admin_api(fmt::format("POST {}/{}", record_path(key), call.action), body + "}", [&](const Message* response) {
        const auto status = response != nullptr ? response->status() : 0;
        note(key.index, "operator: {} returned {}", call.action, status);
        expect(status != 400 && status != 500, key.index, "the admin API failed: {}", response ? response->body : "");
        call.is_rejected = status / 100 == 4;
        if (status != 200) return;
        call.ended = now();
        if (call.action == "release") reach(Reached::release);
        if (call.action == "resolve") reach(Reached::resolve);
        if (call.action == "redeliver") reach(Reached::redeliver);
    });
}

void inspect_record(Key& key) {
    call_admin_api("GET " + record_path(key), "", [&key](const Message* response) {
        if (response == nullptr || response->status() != 200) return;
        const auto state = json_member(response->body, "state");
        const bool needs_operator = state == R"("unknown")" || state == R"("undelivered")";
        // After the release of a redirect, its new target would use the first record of the key.
        if (state == R"("completed")" && key.is_redirected && world().scenario.follows_redirects()) return;
        if (!needs_operator && !world().injects(25)) return;
        const auto delay = random_between(0ms, chance(30) ? 1s : 20ms);
        after(delay, [&key, record = response->body] { change_record(key, record); });
    });
}

}  // namespace

Client::Client(int number, const Key& key, Time start) : number_(number), key_(&key) {
    if (!world().scenario.is_async() && world().scenario.kind != Kind::content && chance(8)) payload_ = 1;
    after(start, [this] { send(); });
}

std::string Client::request_text(const ClientRequest& request) const {
    // The proxy sends a large body from a separate coroutine.
    const std::string padding(key_->has_large_request ? 70'000 : 0, ' ');
    const auto body = fmt::format(R"({{"entity":"e{}","sequence":{},"amount":{}{}}})", key_->entity, key_->sequence,
                                  request.payload, padding);
    // The checker learns the record ID of a content key from the trace ID.
    const auto identity = world().scenario.kind == Kind::content
                              ? fmt::format("Authorization: Bearer {}\r\ntraceparent: 00-{:032x}-{:016x}-00",
                                            key_->name, key_->index + 1, 1)
                              : fmt::format("Idempotency-Key: \"{}\"", key_->name);
    return fmt::format(
        "POST {} HTTP/1.1\r\nHost: api.test\r\n{}\r\nX-Request-Id: {}\r\n"
        "Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{}",
        key_->previous != nullptr ? new_target : first_target, identity, request.id, body.size(), body);
}

void Client::send() {
    auto& instance = world().any_instance();
    auto* link = instance.connect(Instance::Port::proxy);
    if (link == nullptr) return retry();
    const ClientRequest request{key_->index, payload_, fmt::format("c{}r{}p{}", number_, ++tries_, payload_), &instance,
                                now()};
    note(key_->index, "client -> {}: {}", instance.name, request.id);
    auto text = request_text(request);
    Time timeout = 5s;
    if (client_fault()) {
        const int variant = random_between(1, 8);
        if (variant <= 4) timeout = random_between(0ms, one_of<Time>({10ms, 50ms, 1s}));
        if (variant == 4) text.pop_back();
        if (variant > 4) {
            link->set_window(static_cast<std::size_t>(random_between(0, 200)));
            after(random_between(0s, 6s), [link] { link->set_window(Link::unlimited); });
        }
    }
    exchange(*link, text, timeout, [this, request](const Message* response) {
        if (response != nullptr) {
            world().checker.on_client_response(request, *response);
        } else {
            note(key_->index, "client: {} ended without a response", request.id);
        }
        if (response != nullptr && response->status() == 307 && world().scenario.follows_redirects() && chance(60)) {
            if (const auto* next = world().checker.follow_redirect(key_->index)) {
                key_ = next;
                return after(random_between(0ms, 5ms), [this] { send(); });
            }
        }
        is_done_ = (response != nullptr && is_final(*response)) || (client_fault() && chance(20));
        if (!is_done_) retry();
    });
}

void Client::retry() {
    after(random_between(1ms, world().scenario.retry_delay * (1 + tries_ / 30)), [this] { send(); });
}

void run_operator() {
    after(random_between(100ms, 600ms), run_operator);
    auto& keys = world().checker.keys;
    if (world().injects(100)) {
        auto& key = keys[static_cast<std::size_t>(random_between(0, static_cast<int>(keys.size()) - 1))];
        if (chance(world().scenario.operator_rate)) inspect_record(key);
        return;
    }
    for (auto& key : keys) {
        const auto snapshot = read_store(key.id);
        const bool is_held = world().scenario.may_hold() && snapshot.request == Snapshot::Request::none;
        const bool needs_operator = is_held || snapshot.request == Snapshot::Request::dead_letter;
        if (snapshot.has_state(core::State::unknown) && needs_operator && chance(50)) inspect_record(key);
    }
}

void call_admin_api(std::string_view request, std::string_view body, std::function<void(const Message*)> on_end) {
    auto* link = world().any_instance().connect(Instance::Port::admin);
    if (link == nullptr) return on_end(nullptr);
    const auto text =
        fmt::format("{} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{}",
                    request, body.size(), body);
    exchange(*link, text, 10s, std::move(on_end));
}

}  // namespace oncegate::simulation
