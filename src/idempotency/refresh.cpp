#include "idempotency/refresh.hpp"

#include "core/record/replay_headers.hpp"
#include "http/routing/location.hpp"
#include "http/routing/rewrite.hpp"
#include "http/target.hpp"
#include "proxy/date.hpp"
#include "proxy/filters/forward_auth.hpp"
#include "proxy/subrequest.hpp"

namespace oncegate::idempotency {

namespace {

/// Where the recorded answer says that its resource is; nothing when it is not at this upstream.
std::optional<std::string> place_of(const proxy::RequestContext& request, const core::StoredResponse& stored) {
    constexpr int no_content = 204;
    constexpr int reset_content = 205;
    const bool create =
        stored.status >= 200 && stored.status < 300 && stored.status != no_content && stored.status != reset_content;
    const auto location = stored.fields.find("Location");
    if (!create || !location) return std::nullopt;
    std::vector<std::string> authorities{std::string(http::effective_host(request.head()))};
    for (const auto& server : request.upstream().servers) authorities.push_back(server.authority);
    return http::local_target(*location, http::split_target(request.head().target).path, authorities);
}

}  // namespace

Task<std::optional<CurrentState>> current_state(const proxy::RequestContext& request, const core::Record& record) {
    const core::StoredResponse& stored = *record.response;
    auto target = place_of(request, stored);
    if (!target) co_return std::nullopt;
    auto get = proxy::own_get(request, *target);
    if (!get) co_return std::nullopt;
    const bool allowed = co_await proxy::permits(*get, *target);
    if (!allowed) co_return std::nullopt;
    const auto& server = request.server();
    const proxy::SideLimits limits{server.timeouts.write_idle, request.upstream().timeouts.response,
                                   static_cast<std::size_t>(server.limits.memory_body)};
    auto question = proxy::question_of(*get, std::move(*target));
    auto answer = co_await proxy::side_request(request.pool(), std::move(question), limits, request.report.upstream);
    if (answer.has_error() || answer->head.status != 200) {
        std::string text = "a replay could not be refreshed: ";
        text.append(answer.has_error() ? std::string(proxy::text_of(answer.error()))
                                       : "status " + std::to_string(answer->head.status));
        request.worker.shared.log.warn_throttled("upstream " + request.upstream().name, text);
        co_return std::nullopt;
    }

    auto head = http::for_client(answer->head, proxy::http_date_now());
    if (&get->route != &request.route) get->edit(head);  // else its edits are still to come
    head.status = stored.status;
    head.reason = core::recorded_reason(record);
    head.fields.remove("Location");
    head.fields.add("Location", *stored.fields.find("Location"));
    co_return CurrentState{std::move(head), std::move(answer->body)};
}

}  // namespace oncegate::idempotency
