#include "simulation/contention.hpp"

#include "simulation/world.hpp"

namespace oncegate::simulation {

namespace {

constexpr int target_flags = trailing_slash | other_query | at_new_target;

}  // namespace

void Contention::start() {
    const auto period = world().scenario.fault_period;
    for (const auto& key : world().checker.keys) {
        const int stranger = mutate_caller(key.caller);
        // The second use of a key meets the expiry of its first records.
        const auto first_use = random_between(20ms, period - 3s);
        for (const auto time : {first_use, first_use + random_between(2s, 3s)}) {
            after(time, [this, &key, stranger] {
                const Sender owner{key.caller, &world().any_instance()};
                send_burst(key.index, owner, {stranger, &world().any_instance()});
            });
        }
    }
    for (int count = 0; count < 3; ++count) after(random_between(0s, period), [] { world().any_instance().reload(); });
}

/// Sends copies and mutations of a request of `owner`. A release and a burst of the rival often follow while these
/// requests are still in flight.
void Contention::send_burst(int key, Sender owner, Sender rival) {
    const auto duration = one_of<Time>({3ms, 20ms, 80ms});
    for (int count = random_between(1, 4); count > 0; --count) {
        RequestId id{key, owner.caller};
        if (chance(20)) id.caller = chance(75) ? rival.caller : mutate_caller(id.caller);
        if (chance(15)) id.payload = other_amount;
        if (chance(40)) id.payload |= one_of({trailing_slash, other_query, at_new_target, at_new_target});
        after(random_between(0s, duration),
              [this, id, owner] { send(id, chance(80) ? *owner.instance : world().any_instance()); });
    }
    if (chance(world().scenario.operator_rate)) after(duration, [this, key] { release(key); });
    if (world().injects(50)) after(duration + random_between(5ms, 50ms), [=, this] { send_burst(key, rival, owner); });
}

/// Lets a duplicate wait for the request `id`, which fails after `delay`. Its caller and a stranger then compete for
/// the key. If the duplicate's instance is paused, it misses a change of the owner.
void Contention::follow_failure(const RequestId& id, Instance& instance, Time delay) {
    const Sender owner{id.caller, &world().any_instance()};
    const Sender rival{mutate_caller(id.caller), &instance};
    after(0s, [=, this] { send(id, *owner.instance); });
    after(delay, [=, this] {
        if (owner.instance != rival.instance && world().injects(world().scenario.following_fault_rate))
            owner.instance->pause(random_between(80ms, 150ms));
        after(random_between(3ms, 10ms), [=, this] { send({id.key, rival.caller}, *rival.instance); });
        after(random_between(10ms, 40ms),
              [=, this] { send(chance(50) ? id : RequestId{id.key, id.caller}, *owner.instance); });
    });
}

void Contention::send(RequestId id, Instance& instance) {
    auto* link = instance.connect(Instance::Port::proxy);
    if (link == nullptr) return;
    id.number = ++requests_;
    note(id.key, "client -> {}: {}", instance.name, id.text());
    const int version = world().scenario.allows_refresh() && chance(10) ? 1 : 0;
    const auto tombstone = find_tombstone(id.key);
    auto& unexpired = unexpired_requests_[{id.key, instance.name}];
    if (!tombstone) ++unexpired;
    // A request can share the result of a read that another request started before the key expired.
    const bool must_see_expiry = unexpired == 0;
    const auto on_end = [=, this, &instance, &unexpired, started = now()](const Message* response) {
        if (!tombstone) --unexpired;
        if (response == nullptr) return;
        note(id.key, "{} -> client: {}: {} {}{}", instance.name, id.text(), response->status(),
             response->field("x-response"), json_member(response->body, "code"));
        check_owner(id, *response);
        const bool lacks_authorization = world().scenario.scope == KeyScope::verified &&
                                         world().upstream.may_refuse_since(started) &&
                                         json_member(response->body, "code") == R"("upstream-unreachable")";
        // Any other response would reveal something about the original request.
        if (!lacks_authorization && must_see_expiry && tombstone == find_tombstone(id.key) &&
            instance.is_undisturbed_since(started))
            expect(response->status() == 412 || response->status() == 503, id.key,
                   "{} has an expired key, but received {}", id.text(), response->status());
        if (response->status() == 307 && response->field("location").ends_with(new_target) && chance(30)) {
            auto stolen = id;
            stolen.caller = mutate_caller(id.caller);
            return after(0s, [this, stolen] { send(stolen, world().any_instance()); });
        }
        if (response->status() != 307 || chance(10)) return;
        auto next = id;
        next.payload &= ~target_flags;
        next.payload |= response->field("location").ends_with('/') ? trailing_slash : at_new_target;
        after(random_between(0ms, 5ms),
              [this, next, &instance] { send(next, chance(85) ? instance : world().any_instance()); });
    };
    exchange(*link, request_text(world().checker.key_at(id.key), id, version, 0), 5s, on_end);
}

void Contention::check_owner(const RequestId& id, const Message& response) const {
    const auto index = response.field("x-response");
    if (index.empty()) return;
    const auto& [original, has_fingerprint] = forwarded_.at(std::stoul(index));
    expect(original.caller == id.caller, id.key, "{} received the response to {}, which belongs to another caller",
           id.text(), original.text());
    expect(original.key == id.key && (original.payload == id.payload || !has_fingerprint), id.key,
           "{} received the response to {}, which is a different request", id.text(), original.text());
    reach(Reached::replay_without_fingerprint, !has_fingerprint && original.payload != id.payload);
}

/// Returns the creation time of the key's record if all instances must reject the key as expired.
std::optional<std::int64_t> Contention::find_tombstone(int key) {
    if (!world().scenario.rejects_expired_keys || record_ids_[key].empty()) return std::nullopt;
    const auto snapshot = read_store(record_ids_[key].front());
    if (!snapshot.has_state(core::State::tombstone)) return std::nullopt;
    return snapshot.record->created_ms;
}

void Contention::release(int key) {
    if (!record_ids_[key].empty()) release_as_operator(key, element_of(record_ids_[key]));
}

void Contention::on_write(const core::RecordId& id) {
    const auto snapshot = read_store(id);
    if (!snapshot.record || snapshot.record->trace == http::SpanContext()) return;
    const int key = traced_key(*snapshot.record);
    auto& ids = record_ids_[key];
    if (std::ranges::count(ids, id) == 0) ids.push_back(id);
    note(key, "store: record {} is {}; fingerprint {:?}", std::ranges::find(ids, id) - ids.begin(), snapshot.text(),
         snapshot.record->fingerprint.spec);
}

void Contention::answer(Link& link, const RequestId& id, bool is_takeover) {
    const auto lacks_fingerprint = [](const core::RecordId& each) { return read_store(each).lacks_fingerprint(); };
    const auto index = forwarded_.size();
    forwarded_.push_back({id, std::ranges::none_of(record_ids_[id.key], lacks_fingerprint)});
    // Only the first caller meets failures, so that strangers often complete a series of redirects.
    const bool may_fail = !is_takeover && id.caller == world().checker.key_at(id.key).caller;
    const bool has_all_redirects = id.key % 3 != 0;
    int status = may_fail && world().injects(world().scenario.upstream_fault_rate) ? one_of({429, 502}) : 201;
    auto fields = session_cookie(id.caller);
    if (status == 201 && (id.payload & at_new_target) == 0 && !is_takeover && (has_all_redirects || chance(70))) {
        status = 307;
        const bool adds_slash = (id.payload & target_flags) == 0 && has_all_redirects;
        fields += fmt::format("Location: /{}/{}{}\r\n", main_route, adds_slash ? first_target : new_target,
                              adds_slash ? "/" : "");
    }
    note(id.key, "upstream: will answer {} with response {}, status {}", id.text(), index, status);
    const auto text =
        fmt::format("HTTP/1.1 {} Status\r\nX-Response: {}\r\n{}Content-Length: 0\r\n\r\n", status, index, fields);
    const auto delay = random_between(5ms, chance(12) ? 700ms : 25ms);
    if (is_takeover) {
        auto other = id;
        if (chance(50)) {
            other.payload ^= other_amount;
        } else {
            other.caller = mutate_caller(id.caller);
        }
        after(0s, [this, other, &instance = Instance::running()] { send(other, instance); });
    }
    if (status >= 400 && ++followed_failures_[id.key] <= 3) follow_failure(id, Instance::running(), delay);
    after(delay, [&link, text] {
        link.send(text);
        link.is_busy = false;
    });
}

void Contention::request_all_records() {
    std::set<std::array<int, 3>> distinct;
    for (const auto& [id, has_fingerprint] : forwarded_) distinct.insert({id.key, id.caller, id.payload});
    for (const auto& [key, owner, payload] : distinct) {
        for (const int caller : {owner, mutate_caller(owner)})
            after(random_between(0ms, 200ms),
                  [this, id = RequestId{key, caller, 0, 0, payload}] { send(id, world().any_instance()); });
    }
}

}  // namespace oncegate::simulation
