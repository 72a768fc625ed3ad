#include "proxy/subrequest.hpp"

#include "base/clock.hpp"
#include "http/routing/variants.hpp"
#include "proxy/upstream_request.hpp"
#include "routing/selection.hpp"

namespace oncegate::proxy {

http::RequestHead make_subrequest(const RequestContext& request, std::string target) {
    auto head = request.upstream_head(http::Upgrade::drop, RequestContext::Origin::subrequest);
    head.method = "GET";
    head.target = std::move(target);
    request.rewrite_target(head.target);
    head.fields.remove_if([](const http::FieldView& field) {
        return base::cgi_name_starts_with(field.name, "Content-") || base::cgi_name_starts_with(field.name, "If-") ||
               http::is_method_override(field.name);
    });
    for (const auto* name : {"Range", "Prefer"}) head.fields.remove(name);
    return head;
}

std::optional<RequestContext> route_subrequest(const RequestContext& request, const std::string& target) {
    auto head = request.head();
    head.method = "GET";
    head.target = target;
    const routing::RequestDetails details{request.client.peer().trust >= http::Peer::Trust::host};
    const auto [index, bypass] = routing::select_route(request.snapshot().router(), head, details);
    if (!index || bypass || !routing::accepts_subrequest(request.config().routes[*index], request.route))
        return std::nullopt;
    return RequestContext{request.process, request.worker_config, request.client, request.info, *index};
}

Task<SubrequestResult> subrequest(const RequestContext& request, std::size_t upstream, http::RequestHead head,
                                  codec::FetchLimits limits, telemetry::Timings& timings,
                                  std::optional<codec::Timeout> restart_wait, upstream::Pool* pool) {
    const telemetry::ScopedTimer timer(timings, head.method == "GET" ? "GET" : "OPTIONS");
    auto& timing = timings.current();
    if (pool == nullptr) pool = &request.worker_config.pool(upstream);
    auto response = co_await fetch(*pool, std::move(head), "", limits, &timing.server, restart_wait);
    if (response) {
        timing.status = response->head.status;
        request.snapshot().upstream(upstream).counts->count_response(base::SteadyClock::now() - timing.start);
    } else {
        timing.error = span_error(response.error().kind);
    }
    co_return response;
}

Task<SubrequestResult> subrequest(const RequestContext& request, http::RequestHead head) {
    const auto& server = request.server();
    const codec::FetchLimits limits{server.timeouts.body_idle, request.response_timeout(), max_memory_body_bytes};
    return subrequest(request, request.route.upstream, std::move(head), limits, request.info.upstream);
}

}  // namespace oncegate::proxy
