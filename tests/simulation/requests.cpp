#include "simulation/requests.hpp"

#include <zlib.h>

#include <algorithm>
#include <cctype>
#include <cstdio>

#include "simulation/world.hpp"

namespace oncegate::simulation {

namespace {

std::string random_text(int length, std::string_view alphabet) {
    std::string text;
    // The period of the offset prevents a dominant character, with which a key would not count as random.
    for (std::size_t offset = 0; length-- > 0; offset = (offset + 4) % 16)
        text += alphabet[offset + static_cast<std::size_t>(random_between(0, 3))];
    return text;
}

std::string deflated(std::string_view text) {
    auto size = ::compressBound(text.size());
    std::string bytes(size, '\0');
    ::compress(reinterpret_cast<Bytef*>(bytes.data()), &size, reinterpret_cast<const Bytef*>(text.data()), text.size());
    bytes.resize(size);
    return bytes;
}

/// Returns the header lines that contain the key, in a spelling that the route's preset accepts.
std::string key_fields(const Key& key, const RequestId& id) {
    const auto& scenario = world().scenario;
    const auto preset = key.route == observed_route ? "default" : scenario.preset;
    if (preset == "cloudevents") return fmt::format("ce-source: shop\r\nce-id: {}\r\n", key.name);
    auto name = key.name;
    if (scenario.key_format == KeyFormat::uuid && id.client % 3 == 0)
        std::ranges::transform(name, name.begin(), [](unsigned char c) { return static_cast<char>(std::toupper(c)); });
    if (preset == "webhook") return fmt::format("webhook-id: {}\r\n", name);
    // The upstream's lookups expect a quoted key.
    const bool needs_quotes = scenario.may_ask() || preset == "ietf";
    const bool is_bare = preset == "toss" || preset == "stripe-v2";
    return fmt::format("Idempotency-Key: {0}{1}{0}\r\n", needs_quotes || (!is_bare && id.client % 4 < 2) ? "\"" : "",
                       name);
}

int trace_part(const core::Record& record, std::size_t offset) {
    return std::stoi(std::string(record.trace.trace().substr(offset, 16)), nullptr, 16) - 1;
}

}  // namespace

RequestId RequestId::of(const Message& request) {
    RequestId id;
    const auto count = std::sscanf(request.field("x-request-id").c_str(), "k%du%dc%dr%dp%d", &id.key, &id.caller,
                                   &id.client, &id.number, &id.payload);
    expect(count == 5, all_keys, "the upstream received a request that no client sent: {}", request.start_line);
    return id;
}

std::string RequestId::text() const { return fmt::format("k{}u{}c{}r{}p{}", key, caller, client, number, payload); }

std::string make_key_name(int number) {
    const auto hex = random_text(30, "0123456789abcdef");
    switch (world().scenario.key_format) {
        case KeyFormat::guessable: return fmt::format("key-{}", number);
        case KeyFormat::ulid: return "pay_01" + random_text(24, "0123ABCDEFGHJKMN");
        case KeyFormat::uuid:
        case KeyFormat::exposed: break;
    }
    return fmt::format("{}-{}-4{}-a{}-{}", hex.substr(0, 8), hex.substr(8, 4), hex.substr(12, 3), hex.substr(15, 3),
                       hex.substr(18));
}

std::string request_path(const Key& key, const RequestId& id) {
    const bool is_corrected = key.previous != nullptr && key.previous->needs_slash;
    const bool is_at_new_target = (key.previous != nullptr && !is_corrected) || (id.payload & at_new_target) != 0;
    const auto other_route = key.route == main_route ? refund_route : main_route;
    return fmt::format("/{}/{}{}", (id.payload & other_endpoint) != 0 ? other_route : key.route,
                       is_at_new_target ? new_target : first_target,
                       is_corrected || (id.payload & trailing_slash) != 0 ? "/" : "");
}

bool has_reordered_members(const Key& key, const RequestId& id) {
    // The default comparison reads only small bodies as JSON.
    return world().scenario.fingerprint_change_rate == 0 && !key.has_large_request && (id.payload & opaque_body) == 0 &&
           (id.client + id.number) % 3 == 0;
}

std::string request_text(const Key& key, const RequestId& id, int version, int index) {
    const auto& scenario = world().scenario;
    // The proxy sends a large body from a separate coroutine, and reads it in the work queue.
    const std::string padding(key.has_large_request ? 70'000 : 0, ' ');
    const bool is_in_body = scenario.has_key_in_body && key.route != observed_route && (id.payload & opaque_body) == 0;
    const auto member = is_in_body ? fmt::format(R"("key":"{}",)", key.name) : "";
    auto first =
        fmt::format(R"("entity":"e{}","sequence":{})", key.entity,
                    key.lacks_sequence ? "null" : scenario.sequence_values.at(static_cast<std::size_t>(key.sequence)));
    auto second = fmt::format(R"("order":"{}","note":"{}","amount":{})", key.label,
                              scenario.key_format == KeyFormat::exposed ? key.name : "",
                              id.payload & (other_amount | opaque_body));
    if (has_reordered_members(key, id)) first.swap(second);
    auto body = fmt::format("{{{}{},{}{}}}", member, first, second, padding);
    auto fields = credential_fields(id.caller, version);
    // These values change between retries and identify nobody.
    if (id.client % 2 == 1) fields += fmt::format("X-Debug-Tenant-Trace: {}\r\n", id.number);
    if ((id.payload & other_operation) != 0) fields += "X-Amz-Target: Refund\r\n";
    if (!is_in_body) fields += key_fields(key, id);
    if ((id.payload & opaque_body) != 0) {
        fields += "Content-Encoding: br\r\n";
    } else if (key.is_compressed) {
        fields += "Content-Encoding: deflate\r\n";
        body = deflated(body);
    }
    // The checker learns the key and the request of a new record from the trace ID.
    return fmt::format(
        "POST {}{} HTTP/1.1\r\nHost: api.test\r\n{}X-Request-Id: {}\r\ntraceparent: "
        "00-{:016x}{:016x}-{:016x}-00\r\n"
        "Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{}",
        request_path(key, id), (id.payload & other_query) != 0 ? "?again" : "", fields, id.text(), index + 1,
        key.index + 1, 1, body.size(), body);
}

int traced_request(const core::Record& record) { return trace_part(record, 0); }

int traced_key(const core::Record& record) { return trace_part(record, 16); }

}  // namespace oncegate::simulation
