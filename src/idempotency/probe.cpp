#include "idempotency/probe.hpp"

#include <fmt/format.h>

#include "proxy/filters/forward_auth.hpp"
#include "proxy/subrequest.hpp"

namespace oncegate::idempotency {

Task<ProbeResponse> probe_outcome(const proxy::RequestContext& request, std::string_view key,
                                  std::chrono::milliseconds age) {
    const auto unclear = [&request](std::string_view cause) {
        request.process.log.warn_throttled("questions to upstream " + request.upstream().name,
                                           fmt::format("asked about an unknown outcome: {}", cause));
        return ProbeResponse();
    };
    const auto& rule = request.route.policy->ask;
    const auto target = core::probe_target(rule, key);
    if (!target)
        co_return unclear("not sent, for the key could be read as another path; in the query of ask.get it could not");

    auto head = proxy::make_subrequest(request, *target);
    // The client may receive the response, so it must be allowed to make this request itself.
    if (auto get = proxy::route_subrequest(request, *target)) {
        const auto authorized = co_await proxy::authorize(*get, *target);
        if (!authorized) co_return unclear("not sent, for the authorisation service does not let the caller GET it");
        get->add_auth_headers(head.fields);
    }
    auto response = co_await proxy::subrequest(request, std::move(head));
    if (!response) co_return unclear(response.error().message);
    const auto result = core::classify_probe(rule, response->head.status, age);
    if (result == core::ProbeResult::unclear) co_return unclear(fmt::format("status {}", response->head.status));
    co_return ProbeResponse{result, std::move(*response)};
}

}  // namespace oncegate::idempotency
