#include "simulation/clients.hpp"

#include <fmt/ranges.h>

#include "admin/records/json.hpp"
#include "simulation/protocol.hpp"
#include "simulation/world.hpp"

namespace oncegate::simulation {

namespace {

bool client_fault() { return world().injects(world().scenario.client_fault_rate); }

bool is_final(const Message& response) {
    const auto code = json_member(response.body, "code");
    for (const auto* last : {"not-replayable", "key-expired", "key-reused", "credentials-mismatch"}) {
        if (code == fmt::format("\"{}\"", last)) return true;
    }
    if (code == R"("bad-request")") return response.status() == 400;
    return response.field("idempotent-replayed") == "true" || response.status() < 300 || response.status() == 500 ||
           response.status() >= 600;
}

std::string record_path(const Key& key) { return fmt::format("/v1/records/{:02x}", fmt::join(key.id, "")); }

/// Changes the record of `key`. `record` is the record as the operator has read it.
void change_record(Key& key, const std::string& record) {
    const auto state = json_member(record, "state");
    const bool is_dead_letter = state == R"("undelivered")";
    if (key.is_pinned) return;
    auto& call = key.operator_calls.emplace_back();
    call.started = now();
    call.saw_dead_letter = is_dead_letter;
    call.attempt = static_cast<std::uint32_t>(std::stoul(json_member(record, "attempt")));
    const auto created_at = json_member(record, "created_at");
    call.created_ms = admin::parse_time(created_at.substr(1, created_at.size() - 2)).value();
    call.action = state == R"("unknown")" ? one_of({"release", "resolve"}) : "release";
    if (is_dead_letter) call.action = one_of({"redeliver", "redeliver", "redeliver", "resolve", "release"});

    auto body = fmt::format(R"({{"reason":"test","if":{{"state":{},"attempt":{},"created_at":{}}})", state,
                            call.attempt, created_at);
    if (call.action == "release") body += R"(,"state":)" + state;
    if (call.action == "redeliver") call.allows_duplicate = chance(30) || !world().injects(100);
    if (call.allows_duplicate) body += R"(,"maybe_executed":true)";
    const bool is_passed = json_member(record, "passed") == "true";
    if (call.action == "redeliver" && is_passed && (chance(30) || !world().injects(100))) {
        key.may_be_out_of_order = true;
        body += R"(,"out_of_order":true)";
    }
    if (call.action == "resolve") {
        const auto& response = world().checker.add_response(key.index, key.records.back().caller, 200);
        body += fmt::format(R"(,"status":200,"headers":{{"X-Response":"{}"}},"body_text":"{}")", response.index,
                            response.body());
    }
    if (is_dead_letter && world().injects(30)) world().add_client(key, random_between(0ms, 15ms));
    note(key.index, "operator: {} of the {} record{}", call.action, state, call.allows_duplicate ? ", forced" : "");
    call_admin_api(fmt::format("POST {}/{}", record_path(key), call.action), body + "}", [&](const Message* response) {
        const auto status = response != nullptr ? response->status() : 0;
        note(key.index, "operator: {} returned {}", call.action, status);
        expect(status != 400 && status != 500, key.index, "the admin API failed: {}", response ? response->body : "");
        call.is_rejected = status / 100 == 4;
        if (status != 200) return;
        call.ended = now();
        world().follow_fault(*key.attempts.back().instance, key.id);
        if (call.action == "release") reach(Reached::release);
        if (call.action == "resolve") reach(Reached::resolve);
        if (call.action == "redeliver") reach(Reached::redeliver);
    });
}

void erase_route(std::string_view route) {
    note(all_keys, "operator: erasure of the route {}", route);
    const auto body = fmt::format(R"({{"route":"{}","all":true,"reason":"test"}})", route);
    call_admin_api("POST /v1/records/erase", body, [](const Message* response) {
        const auto status = response != nullptr ? response->status() : 503;
        const bool may_lack_route = world().scenario.omits_scope;
        expect(status == 200 || status == 503 || (status == 404 && may_lack_route), all_keys, "the erasure returned {}",
               status);
    });
}

void inspect_record(Key& key) {
    if (key.records.empty()) return;
    call_admin_api("GET " + record_path(key), "", [&key](const Message* response) {
        if (response == nullptr || response->status() != 200) return;
        const auto state = json_member(response->body, "state");
        if (state != R"("tombstone")" && !key.has_large_request && key.payloads == std::set<int>{usual_payload} &&
            json_member(response->body, "request") != "null")
            expect(json_member(response->body, "order") == fmt::format("\"{}\"", key.label), key.index,
                   "the admin API does not show the label of the record");
        const bool needs_operator = state == R"("unknown")" || state == R"("undelivered")";
        // After the release of a redirect, its new target would use the first record of the key.
        if (state == R"("completed")" && key.is_redirected && world().scenario.follows_redirects()) return;
        if (!needs_operator && !world().injects(25)) return;
        const auto delay = random_between(0ms, chance(30) ? 1s : 20ms);
        after(delay, [&key, record = response->body] { change_record(key, record); });
    });
}

/// Returns true if `record` is still valid, and no instance can have an earlier record of `key` in its cache.
bool is_only_record(const Key& key, const core::Record& record) {
    const auto& first = key.previous != nullptr ? *key.previous : key;
    const auto current = read_store(key.id);
    return current.is_finished() && current.record->created_ms == record.created_ms && key.operator_calls.empty() &&
           first.operator_calls.empty();
}

void check_final_response(const ClientRequest& request, const ClientRequest& original, const Snapshot& snapshot,
                          const Message& response) {
    if (!request.instance->is_undisturbed_since(request.started)) return;
    if ((request.id.payload & other_endpoint) != (original.id.payload & other_endpoint)) {
        expect(json_member(response.body, "code") == R"("key-reused")" && response.status() == 422, request.id.key,
               "at the end, the reuse of the key on another endpoint received {}", response.status());
        return reach(Reached::reuse_on_other_endpoint);
    }
    const bool is_owner = request.id.caller == original.id.caller;
    const bool is_served = response.field("idempotent-replayed") == "true" || response.status() == 202;
    // Any caller may learn that the path lacks a slash, but nothing else from that response.
    if (!is_owner && is_served && response.status() == 307 && response.field("location").ends_with('/')) {
        return expect(response.body.empty() && response.field("x-response").empty(), request.id.key,
                      "at the end, another caller received more than the Location of a redirect");
    }
    const bool is_replayable = snapshot.has_state(core::State::completed) || world().scenario.is_async();
    expect(is_served == (is_owner && is_replayable), request.id.key, "at the end, {} received {} {}",
           is_owner ? "the owner of the record" : "another caller", response.status(),
           json_member(response.body, "code"));
    reach(Reached::final_replay, is_served);
}

}  // namespace

Client::Client(int number, const Key& key, Time start)
    : key_(&key), id_{key.index, key.caller, number}, obeys_retry_after_(chance(world().scenario.obedience_rate)) {
    const auto& scenario = world().scenario;
    if (!scenario.is_async() && chance(8))
        id_.payload = scenario.lookup == Lookup::key && scenario.fingerprint_change_rate == 0 && chance(40)
                          ? other_operation
                          : other_amount;
    // The proxy finds neither an exposed key nor an entity in an opaque body.
    const bool may_be_opaque = scenario.key_format != KeyFormat::exposed && scenario.kind != Kind::ordered;
    if (may_be_opaque && chance(key.index == 0 ? 30 : 2)) id_.payload = opaque_body;
    if (scenario.follows_redirects() && !scenario.is_async() && !key.needs_slash && chance(15))
        id_.payload |= other_query;
    // With receipts, such a client gets no final response until the original request has one.
    if (scenario.omits_scope && !scenario.has_receipts && !key.needs_slash && !key.is_forwarded_always() && chance(10))
        id_.payload |= other_endpoint;
    if (!scenario.has_event_preset() && chance(12)) id_.caller = mutate_caller(id_.caller);
    if (scenario.allows_refresh() && chance(10)) version_ = 1;
    after(start, [this] { send(); });
}

void Client::send() {
    if (world().final_change) return;
    auto& instance = world().any_instance();
    // The proxy keeps its budgets by address.
    const bool has_own_address = !world().scenario.is_overloaded;
    auto* link =
        instance.connect(Instance::Port::proxy, fmt::format("10.0.0.{}", has_own_address ? id_.caller % 251 : 1));
    if (link == nullptr) return retry();
    id_.key = key_->index;
    ++id_.number;
    const auto& request = world().checker.on_client_request(
        {id_, version_, &instance, now(), std::exchange(has_waited_, false), std::exchange(awaited_, nullptr)});
    auto text = request_text(*key_, id_, version_, request.index);
    Time timeout = 5s;
    const bool is_faulty = client_fault();
    if (is_faulty) {
        const int variant = random_between(1, 8);
        if (variant <= 4) timeout = random_between(0ms, one_of<Time>({10ms, 50ms, 1s}));
        if (variant == 4) text.pop_back();
        if (variant > 4) {
            link->set_window(static_cast<std::size_t>(random_between(0, 200)));
            after(random_between(0s, 6s), [link] { link->set_window(Link::unlimited); });
        }
    }
    exchange(*link, text, timeout, [this, &request, is_faulty, timeout](const Message* response) {
        if (response != nullptr) return on_response(request, *response);
        note(key_->index, "client: {} ended without a response", request.id.text());
        if (!is_faulty && now() < request.started + timeout) check_disconnection_cause(request);
        retry();
    });
}

void Client::on_response(const ClientRequest& request, const Message& response) {
    const auto& scenario = world().scenario;
    world().checker.on_client_response(request, response);
    if (scenario.allows_refresh() && chance(response.field("set-cookie").empty() ? 2 : 50)) version_ = 1;
    if (response.status() == 307 && scenario.follows_redirects() && chance(key_->needs_slash ? 90 : 60)) {
        if (const auto* next = world().checker.follow_redirect(key_->index)) {
            key_ = next;
            id_.payload &= ~(other_query | other_endpoint);
            return after(random_between(0ms, 5ms), [this] { send(); });
        }
    }
    is_done_ = is_final(response);
    if (is_done_) return;
    const auto seconds = response.field("retry-after");
    if (!obeys_retry_after_ || seconds.empty()) return retry();
    has_waited_ = true;
    if (json_member(response.body, "code") == R"("outcome-unknown")") awaited_ = &key_->records.back();
    after(1s * std::stoi(seconds), [this] { send(); });
}

void Client::retry() {
    is_done_ = client_fault() && chance(20);
    if (is_done_) return;
    after(random_between(1ms, world().scenario.retry_delay * (1 + id_.number / 30)), [this] { send(); });
}

void request_record(const Key& key) {
    const auto snapshot = read_store(key.id);
    if (!snapshot.is_finished() || key.records.back().request == nullptr) return;
    const auto& original = *key.records.back().request;
    const int strangers = world().scenario.has_event_preset() ? 0 : 3;
    // A request on another endpoint meets the first record of the key, and not that of a redirect's target.
    const bool tries_other_endpoint = world().scenario.omits_scope && key.previous == nullptr;
    for (int count = 0; count <= strangers + (tries_other_endpoint ? 1 : 0); ++count) {
        auto id = original.id;
        id.number = 10'000 + count;
        if (count > strangers) {
            id.payload ^= other_endpoint;
        } else if (count > 0) {
            id.caller = mutate_caller(id.caller);
        }
        auto& instance = world().any_instance();
        auto* link = instance.connect(Instance::Port::proxy);
        if (link == nullptr) continue;
        // The owner may have the cookie that the recorded response set.
        const auto& recorded = snapshot.record->response;
        const int version = recorded && recorded->fields.contains("Set-Cookie") && chance(50) ? 1 : original.version;
        const auto& request = world().checker.on_client_request({id, version, &instance, now()});
        const auto on_end = [&key, &request, &original, snapshot](const Message* response) {
            if (response == nullptr) return;
            world().checker.on_client_response(request, *response);
            if (response->status() != 503 && is_only_record(key, *snapshot.record))
                check_final_response(request, original, snapshot, *response);
        };
        exchange(*link, request_text(key, id, request.version, request.index), 5s, on_end);
    }
}

void send_stray_request() {
    if (world().final_change) return;
    struct Stray {
        std::string_view request, field;
        int status;
    };
    const auto stray = one_of<Stray>({{"GET /.well-known/idempotency", "Accept: text/html", 200},
                                      {"GET /.well-known/idempotency", "Accept: application/json", 200},
                                      {"POST /elsewhere", "Idempotency-Key: \"stray\"", 404},
                                      {"POST /pay/first", "Idempotency-Key: \"stray", 400},
                                      {"POST /pay/first", "Accept: */*", 400}});
    const auto& scenario = world().scenario;
    if (stray.status == 400 && (scenario.scope == KeyScope::verified || scenario.preset != "default")) return;
    if (stray.status == 404 && scenario.omits_scope) return;  // A route can match all paths.
    auto* link = world().any_instance().connect(Instance::Port::proxy);
    if (link == nullptr) return;
    const auto text =
        fmt::format("{} HTTP/1.1\r\nHost: api.test\r\n{}\r\nContent-Length: 0\r\n\r\n", stray.request, stray.field);
    exchange(*link, text, 5s, [stray](const Message* response) {
        const auto status = response != nullptr ? response->status() : 503;
        expect(status == stray.status || status == 503, all_keys, "{} returned {}", stray.request, status);
    });
}

void run_operator() {
    if (world().final_change) return;
    after(random_between(100ms, 600ms), run_operator);
    auto& keys = world().checker.keys;
    if (world().injects(5)) {
        call_admin_api(one_of({"GET /v1/records", "GET /v1/records?state=unknown"}), "", [](const Message* response) {
            expect(response == nullptr || response->status() == 200 || response->status() == 503, all_keys,
                   "the admin API cannot list the records");
        });
    }
    if (world().injects(world().scenario.erasure_rate)) erase_route(one_of({main_route, main_route, refund_route}));
    if (world().injects(100)) {
        auto& key = keys[static_cast<std::size_t>(random_between(0, static_cast<int>(keys.size()) - 1))];
        if (chance(world().scenario.operator_rate)) inspect_record(key);
        return;
    }
    for (auto& key : keys) {
        const auto snapshot = read_store(key.id);
        // With receipts, a path correction in a later attempt is never recorded.
        const bool is_held = (world().scenario.may_hold() || (key.needs_slash && world().scenario.has_receipts)) &&
                             snapshot.request == Snapshot::Request::none;
        const bool needs_operator = is_held || snapshot.request == Snapshot::Request::dead_letter;
        if (snapshot.has_state(core::State::unknown) && needs_operator && chance(50)) inspect_record(key);
    }
}

void release_as_operator(int key, const core::RecordId& id) {
    const auto path = fmt::format("/v1/records/{:02x}", fmt::join(id, ""));
    call_admin_api("GET " + path, "", [key, path](const Message* record) {
        if (record == nullptr || record->status() != 200) return;
        after(0s, [key, path, state = json_member(record->body, "state")] {
            note(key, "operator: release of the {} record", state);
            call_admin_api("POST " + path + "/release", fmt::format(R"({{"reason":"test","state":{}}})", state),
                           [](const Message*) {});
        });
    });
}

std::string admin_request_text(std::string_view request, std::string_view body) {
    return fmt::format(
        "{} HTTP/1.1\r\nHost: 127.0.0.1\r\nOncegate-Admin: true\r\nContent-Type: application/json\r\n"
        "Content-Length: {}\r\n\r\n{}",
        request, body.size(), body);
}

void call_admin_api(std::string_view request, std::string_view body, std::function<void(const Message*)> on_end) {
    auto* link = world().any_instance().connect(Instance::Port::admin);
    if (link == nullptr) return on_end(nullptr);
    exchange(*link, admin_request_text(request, body), 10s, std::move(on_end));
}

}  // namespace oncegate::simulation
