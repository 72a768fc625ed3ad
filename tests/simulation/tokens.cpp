#include "simulation/tokens.hpp"

#include "simulation/world.hpp"

namespace oncegate::simulation {

namespace {

constexpr int token_count = 3;

/// The last token in use belongs to another user, who sends the same requests.
int user_of(int token) { return token == token_count ? 2 : 1; }

bool asks_for_user(const Message& request) { return request.start_line.starts_with("GET /userinfo "); }

}  // namespace

std::string Tokens::configuration() {
    const auto& scenario = world().scenario;
    auto policy = fmt::format("unknown_outcome: {}, receipts: {}", scenario.unknown_outcome, scenario.has_receipts);
    if (scenario.allows_duplicates() && chance(60)) policy += ", completer: { after: 300ms, backoff: 100ms..1s }";
    if (scenario.shortest_wait > 0s) policy += ", in_flight: { action: wait, wait: 200ms }";
    if (scenario.fingerprint_change_rate == 100) policy += ", fingerprint: off, scope: [route, 'caller?']";
    const bool verifies = scenario.switches_verification && chance(70);
    const auto* identity = scenario.looks_up_users ? "{ get: /userinfo, id: 'json:/sub' }" : "['auth:X-User']";
    if (verifies) policy += fmt::format(", credentials: {{ identity: {} }}", identity);
    constexpr auto authorize = "authorize: { url: 'http://127.0.0.1:3000/userinfo', forward: { X-User: 'json:/sub' } }";
    return fmt::format(
        R"(server: {{ listeners: [{{ bind: '127.0.0.1:8080' }}] }}
log: {{ format: text }}
store: {{ url: 'sqlite:simulated', connections: 2, timeout: {}ms, cache: {}, encryption_key_file: {} }}
upstreams: {{ app: {{ servers: ['http://127.0.0.1:3000'] }} }}
routes:
  - name: pay
    match: {{ methods: [POST], path: /pay/** }}
    upstream: app
    idempotency: {{ key: {{ from: {{ any: ['header:Idempotency-Key', 'json:/key'] }} }}, lease: 1s, ttl: {}ms,
                   tombstone: {}ms, after_ttl: {}, {} }}
    {}
)",
        scenario.store_timeout / 1ms, scenario.cache_max_age > 0s ? "{ max_age: 900ms }" : "{ size: 0 }",
        scenario.is_encrypted ? "'" ONCEGATE_TEST_DATA "/simulation-keys.txt'" : "null", scenario.ttl / 1ms,
        scenario.tombstone / 1ms, scenario.rejects_expired_keys ? "reject" : "execute", policy,
        verifies && !scenario.looks_up_users ? authorize : "");
}

void Tokens::add_operations() {
    const auto uuid = [](int number, int version = 4) {
        return fmt::format("8e03978e-40d5-{}3e8-bc93-6894a57f93{:02}", version, number);
    };
    operations_ = {{"order-17"}, {"order-17", Exposure::none, 0, 1}, {"order-17", Exposure::none, 1}};
    for (const auto& key : {std::string("8e03978e40d543e8bc936894a57f9324"), uuid(1) + ":pay", uuid(2, 1), uuid(3)})
        operations_.push_back({key});
    for (const auto exposure : {Exposure::in_url, Exposure::in_body, Exposure::as_member})
        operations_.push_back({uuid(10 + static_cast<int>(exposure)), exposure});
}

void Tokens::start() {
    add_operations();
    const auto period = world().scenario.fault_period;
    for (int operation = 0; operation < std::ssize(operations_); ++operation) {
        for (int burst = 0; burst < 5; ++burst) {
            const auto start = random_between(20ms, period);
            const auto duration = one_of<Time>({2ms, 20ms, 300ms});
            for (int count = random_between(1, 4); count > 0; --count) {
                after(start + random_between(0s, duration),
                      [this, operation] { send(operation, random_between(1, token_count)); });
            }
            if (chance(world().scenario.operator_rate))
                after(start + duration, [this, operation] { release(operation); });
        }
    }
    for (int count = world().scenario.switches_verification ? 6 : 0; count > 0; --count)
        after(random_between(0s, period), [] { world().any_instance().reload(); });
    for (int count = world().scenario.erasure_rate > 0 ? 3 : 0; count > 0; --count) {
        after(random_between(0s, period), [] {
            call_admin_api("POST /v1/records/erase", R"({"route":"pay","all":true,"reason":"test"})",
                           [](const Message*) {});
        });
    }
}

std::string Tokens::text_of(const RequestId& id) const {
    const auto& operation = operations_[static_cast<std::size_t>(id.key)];
    auto key = operation.key;
    if (chance(40)) key = fmt::format("{}\\u{:04x}", key.substr(0, key.size() - 1), key.back());
    auto body = fmt::format(R"({{"order":{})", operation.order);
    if (operation.exposure == Exposure::in_body) body += fmt::format(R"(,"id":"{}")", key);
    if (operation.exposure == Exposure::as_member) body += fmt::format(R"(,"key":"{}")", key);
    body += '}';
    const bool has_header = operation.exposure != Exposure::as_member || chance(50);
    // on_write() learns the request that created a record from the trace ID.
    return fmt::format(
        "POST /pay/{} HTTP/1.1\r\nHost: api.test\r\nAuthorization: Bearer token-{}-{}\r\nX-Tenant-Id: {}\r\n{}"
        "X-Request-Id: {}\r\ntraceparent: 00-{:016x}{:016x}-{:016x}-00\r\nContent-Type: application/json\r\n"
        "Content-Length: {}\r\n\r\n{}",
        operation.exposure == Exposure::in_url ? operation.key : "new", id.key, id.caller, operation.tenant,
        has_header ? fmt::format("Idempotency-Key: {}\r\n", operation.key) : "", id.text(), id.number + 1, id.key + 1,
        1, body.size(), body);
}

void Tokens::send(int operation, int token, std::function<void(const Message&)> on_response) {
    auto& instance = world().any_instance();
    auto* link = instance.connect(Instance::Port::proxy);
    if (link == nullptr) return;
    const auto id = requests_.emplace_back(RequestId{operation, token, 0, static_cast<int>(requests_.size())});
    note(id.key, "client -> {}: {}", instance.name, id.text());
    exchange(*link, text_of(id), 5s, [=, this, &instance](const Message* response) {
        if (response == nullptr) return;
        note(id.key, "{} -> client: {}: {} {}", instance.name, id.text(), response->status(),
             json_member(response->body, "code"));
        check_response(id, *response);
        if (on_response) on_response(*response);
        const bool may_retry = response->status() == 401 || response->status() >= 500;
        if (may_retry && world().injects(80))
            after(random_between(0ms, 30ms), [=, this] { send(operation, token % token_count + 1); });
    });
}

void Tokens::check_response(const RequestId& id, const Message& response) const {
    if (const auto number = response.field("x-response"); !number.empty()) {
        const auto& original = requests_.at(std::stoul(number));
        const bool has_same_user =
            world().scenario.switches_verification && user_of(original.caller) == user_of(id.caller);
        expect(original.key == id.key && (original.caller == id.caller || has_same_user), id.key,
               "{} received the response to {}, which belongs to another caller", id.text(), original.text());
        expect(original.caller == id.caller || verified_.contains(id.number), id.key,
               "{} received a replay although the upstream has not accepted its new token", id.text());
        reach(world().scenario.looks_up_users ? Reached::looked_up_replay : Reached::verified_replay,
              original.caller != id.caller);
    }
    const auto code = json_member(response.body, "code");
    expect(code != R"("key-reused")", id.key, "{} was rejected, although its requests are equal", id.text());
    const bool follows_failed_lookup =
        code == R"("unauthorized")" || (code == R"("upstream-unreachable")" && response.status() == 503);
    if (code != R"("credentials-mismatch")" && !follows_failed_lookup) return;
    const auto& records = operations_[static_cast<std::size_t>(id.key)].records;
    expect(std::ranges::any_of(records, [&](const Life& life) { return life.token != id.caller; }), id.key,
           "{} was refused, although no other token has sent its operation", id.text());
    reach(Reached::failed_lookup, follows_failed_lookup);
    if (follows_failed_lookup) return;
    const auto is_foreign = [&](const Life& life) {
        return !life.is_verified || user_of(life.token) != user_of(id.caller);
    };
    expect(!verified_.contains(id.number) || std::ranges::any_of(records, is_foreign), id.key,
           "{} was refused, although all records of its operation belong to its verified user", id.text());
    reach(Reached::held_guard);
}

bool Tokens::exists(const Life& life) {
    const auto record = read_store(life.id).record;
    return record && record->created_ms == life.created_ms &&
           (record->state != core::State::tombstone || world().scenario.rejects_expired_keys);
}

void Tokens::on_write(const core::RecordId& id) {
    const auto snapshot = read_store(id);
    if (!snapshot.record || snapshot.record->trace == http::SpanContext()) return;
    const auto& request = requests_.at(static_cast<std::size_t>(traced_request(*snapshot.record)));
    note(request.key, "store: record {:02x}{:02x} is {}", id[0], id[31], snapshot.text());
    auto& records = operations_[static_cast<std::size_t>(request.key)].records;
    const Life life{id, snapshot.record->created_ms, request.caller, snapshot.record->fingerprint.caller.has_value()};
    const auto is_same = [&](const Life& known) {
        return known.id == id && known.created_ms == life.created_ms && known.token == life.token;
    };
    if (std::ranges::none_of(records, is_same)) records.push_back(life);
}

void Tokens::on_request_head(const Message& request) {
    if (asks_for_user(request)) return;
    const auto id = RequestId::of(request);
    auto& operation = operations_[static_cast<std::size_t>(id.key)];
    const bool is_takeover = !request.field("idempotency-attempt").empty();
    note(id.key, "upstream: receives {}{}", id.text(), is_takeover ? " again" : "");
    if (!is_takeover && world().injects(20)) {
        unauthorized_.insert(id.number);
        return;
    }
    Execution execution{id, {}, std::string(request.field("idempotency-operation"))};
    for (const auto& life : operation.records) {
        if (life.token == id.caller && exists(life) && read_store(life.id).has_state(core::State::in_flight))
            execution.records.push_back(life);
    }
    expect(!execution.records.empty(), id.key, "invariant 1: the request was sent without a record");
    const auto is_same = [](const Life& a, const Life& b) { return a.id == b.id && a.created_ms == b.created_ms; };
    for (const auto& earlier : operation.executions) {
        const bool continues_record =
            std::ranges::find_first_of(earlier.records, execution.records, is_same) != earlier.records.end() &&
            user_of(earlier.request.caller) == user_of(id.caller) && earlier.operation_id == execution.operation_id;
        const bool is_permitted = is_takeover && (earlier.request.caller == id.caller || continues_record);
        expect(is_permitted || !std::ranges::all_of(earlier.records, exists), id.key,
               "the operation was executed twice, as {} and {}", earlier.request.text(), id.text());
        reach(Reached::verified_takeover, is_permitted && earlier.request.caller != id.caller);
    }
    operation.executions.push_back(std::move(execution));
}

void Tokens::identify_user(Link& link, const Message& request) {
    // A lookup has no X-Request-Id, but it continues the request's trace.
    const auto id = requests_.at(std::stoul(request.field("traceparent").substr(3, 16), nullptr, 16) - 1);
    const bool fails = world().scenario.looks_up_users && world().injects(25);
    const int status = fails ? one_of({0, 401, 403, 429, 500, 200}) : 200;
    note(id.key, "upstream: answers the lookup of {} with {}{}", id.text(), status, fails ? ", as a fault" : "");
    if (fails) verified_.erase(id.number);
    if (!fails) verified_.insert(id.number);
    // A late 200 is a fault too.
    after(fails && status == 200 ? 3s : random_between(0ms, 3ms), [&link, status, user = user_of(id.caller)] {
        if (status == 0) return link.close();
        link.send(fmt::format("HTTP/1.1 {} Status\r\nContent-Length: 9\r\n\r\n{{\"sub\":{}}}", status, user));
        link.is_busy = false;
    });
}

void Tokens::answer(Link& link, const Message& request) {
    if (asks_for_user(request)) return identify_user(link, request);
    const auto id = RequestId::of(request);
    const bool fails = world().injects(world().scenario.upstream_fault_rate);
    const int status = unauthorized_.erase(id.number) > 0 ? 401 : fails ? 502 : 201;
    const auto text =
        fmt::format("HTTP/1.1 {} Status\r\nX-Response: {}\r\n{}Content-Length: 0\r\n\r\n", status, id.number,
                    status == 201 && world().scenario.has_receipts ? "Idempotency-Receipt: committed\r\n" : "");
    after(random_between(1ms, chance(12) ? 700ms : 25ms), [&link, text] {
        link.send(text);
        link.is_busy = false;
    });
}

void Tokens::release(int operation) {
    const auto& records = operations_[static_cast<std::size_t>(operation)].records;
    if (!records.empty()) release_as_operator(operation, element_of(records).id);
}

void Tokens::retry_with_unused_tokens() {
    for (int index = 0; index < std::ssize(operations_); ++index) {
        const auto& operation = operations_[static_cast<std::size_t>(index)];
        if (std::ranges::any_of(operation.records, exists)) continue;
        send(index, token_count + 1, [index](const Message& response) {
            expect(response.status() == 201 || response.status() == 503, index,
                   "at the end, an operation without a record received {}", response.status());
            reach(Reached::freed_guard, response.status() == 201);
        });
    }
}

}  // namespace oncegate::simulation
