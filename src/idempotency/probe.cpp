#include "idempotency/probe.hpp"

#include <fmt/format.h>

#include "proxy/filters/forward_auth.hpp"
#include "proxy/subrequest.hpp"

namespace oncegate::idempotency {

Task<ProbeResponse> probe_outcome(const proxy::RequestContext& request, std::string_view key,
                                  std::chrono::milliseconds age) {
    const auto inconclusive = [&request](std::string_view cause) {
        request.process.log.warn_throttled("outcome probe to upstream " + request.upstream().name,
                                           fmt::format("outcome is still unknown: {}", cause));
        return ProbeResponse();
    };
    const auto& rule = request.route.policy->ask;
    const auto target = core::probe_target(rule, key);
    if (!target)
        co_return inconclusive(
            "probe not sent because the idempotency key is unsafe in a URL path; move {key} to the query string of the "
            "ask.get setting");

    auto head = proxy::make_subrequest(request, *target);
    // The probe's response may be sent to the client, so the client must be authorized for the probe URL.
    if (auto get = proxy::route_subrequest(request, *target)) {
        const auto authorized = co_await proxy::authorize(*get, *target);
        if (!authorized)
            co_return inconclusive("probe not sent because authorization failed for the URL configured in ask.get");
        get->add_auth_headers(head.fields);
    }
    auto response = co_await proxy::subrequest(request, std::move(head));
    if (!response) co_return inconclusive(response.error().message);
    const auto result = core::classify_probe(rule, response->head.status, age);
    if (result == core::ProbeResult::inconclusive)
        co_return inconclusive(fmt::format("status {}", response->head.status));
    co_return ProbeResponse{result, std::move(*response)};
}

}  // namespace oncegate::idempotency
