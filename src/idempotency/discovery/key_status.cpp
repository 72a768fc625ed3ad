#include "idempotency/discovery/key_status.hpp"

#include <fmt/format.h>

#include "http/form/form.hpp"
#include "http/target.hpp"
#include "idempotency/identity.hpp"
#include "idempotency/store_call.hpp"

namespace oncegate::idempotency {

namespace {

std::optional<std::string> route_parameter(std::string_view query) {
    constexpr std::size_t max_name_bytes = 1024;
    http::UrlencodedReader pairs(query.substr(query.empty() ? 0 : 1));
    for (http::UrlencodedPair pair; pairs.next(pair);) {
        if (http::urlencoded_equals(pair.name, "route")) return http::decode_urlencoded(pair.value, max_name_bytes);
    }
    return std::nullopt;
}

std::string_view key_status(const std::optional<core::Record>& record) {
    switch (record ? record->state : core::State::tombstone) {
        case core::State::in_flight: return "running";
        case core::State::unknown: return "unknown";
        case core::State::completed:
        case core::State::not_replayable: return "finished";
        case core::State::tombstone: break;
    }
    return "none";
}

}  // namespace

bool is_key_status_request(const http::RequestHead& head) {
    return http::split_target(head.target).path == "/.well-known/idempotency/status" &&
           (head.method == "GET" || head.method == "HEAD");
}

std::optional<std::size_t> key_status_route(const config::Config& config, const http::RequestHead& head) {
    const auto name = route_parameter(http::split_target(head.target).query);
    std::optional<std::size_t> by_id;  // Clients continue to use the old name of a renamed route.
    for (std::size_t index = 0; index < config.routes.size(); ++index) {
        const auto& route = config.routes[index];
        if (!route.policy || !route.policy->status_endpoint || route.policy->mode == core::Mode::off) continue;
        if (route.name == name) return index;
        if (!by_id && route.id() == name) by_id = index;
    }
    return by_id;
}

Task<void> send_key_status(Engine& engine, proxy::RequestContext& request) {
    proxy::BufferedBody request_body(request);
    auto identity = co_await read_identity(request, request_body);
    if (identity && !*identity)
        identity = proxy::rejection(core::ProblemKind::key_missing,
                                    "The request has no idempotency key. Include the key that you want to look up.");
    if (!identity) co_return co_await request.reject(std::move(identity).error());
    std::optional<core::Record> record;
    const auto ids = core::possible_record_ids(*request.route.policy, (*identity)->scope, (*identity)->key);
    for (const auto& id : ids) {
        request.info.key_hash = request.process.log_ids.encode_record(id);
        auto found = co_await lookup(request, engine.store, id);
        if (!found) co_return co_await request.reject(proxy::rejection(core::ProblemKind::store_unavailable));
        if (!*found || (*found)->state == core::State::tombstone) continue;
        record = std::move(*found);
        break;
    }
    if (record && !check_credentials(request, **identity, *record, core::RecordUse::status))
        co_return co_await request.reject(proxy::rejection(core::ProblemKind::credentials_mismatch));

    request.info.outcome = telemetry::Outcome::passthrough;
    auto head = http::response_head(200, {{"Content-Type", "application/json"}, {"Cache-Control", "no-store"}});
    const auto body = fmt::format("{{\"status\":\"{}\"}}\n", key_status(record));
    co_await request.client.send(std::move(head), body);
}

}  // namespace oncegate::idempotency
