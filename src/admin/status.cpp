#include "admin/status.hpp"

#include <boost/json/array.hpp>
#include <boost/json/object.hpp>

#include "idempotency/discovery/page.hpp"

namespace oncegate::admin {

namespace json = boost::json;

Task<Response> show_health(const Request&) { co_return Response{.body = "ok\n"}; }

Task<Response> show_readiness(const Request& request) {
    const auto reasons = request.services.status.reasons_not_ready();
    const json::object body{{"ready", reasons.empty()}, {"reasons", json::array(reasons.begin(), reasons.end())}};
    co_return json_response(body, reasons.empty() ? 200 : 503);
}

Task<Response> show_metrics(const Request& request) {
    co_return Response{200, "text/plain; version=0.0.4; charset=utf-8", request.services.metrics.text()};
}

Task<Response> show_policies(const Request& request) {
    co_return json_text_response(
        idempotency::policy_page_json(*request.services.status.config(), "/.well-known/idempotency"));
}

}  // namespace oncegate::admin
