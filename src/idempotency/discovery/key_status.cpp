#include "idempotency/discovery/key_status.hpp"

#include <algorithm>
#include <string>
#include <string_view>

#include "http/form/urlencoded.hpp"
#include "http/target.hpp"
#include "idempotency/identity.hpp"

namespace oncegate::idempotency {

using core::ProblemKind;

namespace {

constexpr std::string_view status_path = "/.well-known/idempotency/status";
constexpr std::size_t name_bytes_max = 1024;

std::optional<std::string> route_name(std::string_view query) {
    if (!query.empty()) query.remove_prefix(1);  // the question mark
    http::UrlencodedReader pairs(query);
    for (http::UrlencodedPair pair; pairs.next(pair);)
        if (http::urlencoded_equals(pair.name, "route")) return http::decode_urlencoded(pair.value, name_bytes_max);
    return std::nullopt;
}

std::string_view word_for(const std::optional<core::Record>& record) {
    if (!record) return "none";
    switch (record->state) {
        case core::State::in_flight: return "running";
        case core::State::unknown: return "unknown";
        case core::State::completed:
        case core::State::not_replayable: return "finished";
        case core::State::tombstone: return "none";
    }
    std::abort();
}

}  // namespace

bool asks_for_key_status(const http::RequestHead& head) {
    return (head.method == "GET" || head.method == "HEAD") && http::split_target(head.target).path == status_path;
}

std::optional<std::size_t> route_of_question(const config::Config& config, const http::RequestHead& head) {
    const auto name = route_name(http::split_target(head.target).query);
    const auto offers = [&](const config::Route& route) {
        return name && route.name == *name && route.policy && route.policy->status_endpoint &&
               route.policy->mode != core::Mode::off;
    };
    const auto found = std::find_if(config.routes.begin(), config.routes.end(), offers);
    if (found == config.routes.end()) return std::nullopt;
    return static_cast<std::size_t>(found - config.routes.begin());
}

Task<void> answer_key_status(proxy::RequestContext& request) {
    proxy::BufferedBody content(request);
    auto reading = co_await find_key(request, content);
    if (std::holds_alternative<NoKeyNeeded>(reading)) {
        auto problem = core::problem_of(ProblemKind::key_missing, "The question names no key.");
        co_return co_await request.refuse(std::move(problem), telemetry::Outcome::key_missing);
    }
    if (auto* refusal = std::get_if<proxy::Rejection>(&reading))
        co_return co_await request.refuse(std::move(refusal->problem), refusal->outcome);
    const auto* found = std::get_if<KeyFound>(&reading);
    if (found == nullptr) co_return;

    store::Lookup lookup;
    lookup.id = found->id;
    const auto seen = co_await request.worker.store->lookup(lookup);
    if (seen.has_error()) {
        request.worker.shared.log.warn_throttled("store", seen.error().detail);
        auto problem = core::problem_of(ProblemKind::store_unavailable);
        problem.retry_after = std::chrono::seconds(1);
        co_return co_await request.refuse(std::move(problem), telemetry::Outcome::store_unavailable);
    }
    http::ResponseHead head;
    head.status = 200;
    head.reason = "OK";
    head.fields.add("Content-Type", "application/json");
    head.fields.add("Cache-Control", "no-store");
    const auto body = std::string(R"({"status":")").append(word_for(*seen)).append("\"}\n");
    request.report.outcome = telemetry::Outcome::passthrough;
    co_await request.client.send(std::move(head), body);
}

}  // namespace oncegate::idempotency
