#include "idempotency/refresh.hpp"

#include <fmt/format.h>

#include "core/record/replay_headers.hpp"
#include "http/routing/location.hpp"
#include "http/routing/rewrite.hpp"
#include "http/target.hpp"
#include "proxy/date.hpp"
#include "proxy/filters/forward_auth.hpp"
#include "proxy/subrequest.hpp"

namespace oncegate::idempotency {

namespace {

std::optional<std::string> created_resource(const proxy::RequestContext& request, const core::StoredResponse& stored) {
    const auto location = stored.fields.find("Location");
    if (!location || stored.status / 100 != 2 || stored.status == 204 || stored.status == 205) return std::nullopt;
    std::vector<std::string> authorities{std::string(http::effective_host(request.head()))};
    authorities.emplace_back(request.client.host());
    for (const auto& server : request.upstream().servers) authorities.push_back(server.authority);
    return http::local_target(*location, http::split_target(request.head().target).path, authorities);
}

}  // namespace

Task<std::optional<codec::BufferedResponse>> fetch_current_state(const proxy::RequestContext& request,
                                                                 const core::Record& record) {
    const auto target = created_resource(request, *record.response);
    auto get = target ? proxy::route_subrequest(request, *target) : std::nullopt;
    if (!get) co_return std::nullopt;
    // The client has not signed the request for the other route.
    if (get->route.signature && &get->route != &request.route) co_return std::nullopt;
    const auto authorized = co_await proxy::authorize(*get, *target);
    if (!authorized) co_return std::nullopt;

    auto response = co_await proxy::subrequest(request, proxy::make_subrequest(*get, *target));
    if (!response || response->head.status != 200) {
        const auto cause = response ? fmt::format("status {}", response->head.status) : response.error().message;
        request.process.log.warn_throttled(
            "upstream " + request.upstream().name,
            "cannot fetch the current resource for replay.mode: refresh, so the recorded response is replayed: " +
                cause);
        co_return std::nullopt;
    }
    auto& head = response->head;
    head = http::for_client(head, proxy::http_date_now());
    request.client.mark_if_private(head.fields);
    // If the GET matched a different route, apply that route's `response_headers` settings. The caller applies those of
    // the original request's route.
    if (&get->route != &request.route) get->edit_response(head);
    head.status = record.response->status;
    head.reason = core::recorded_reason(record);
    head.fields.set("Location", *record.response->fields.find("Location"));
    co_return std::move(*response);
}

}  // namespace oncegate::idempotency
