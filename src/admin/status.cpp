#include "admin/status.hpp"

#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <utility>

#include "idempotency/discovery/page.hpp"

namespace oncegate::admin {

namespace json = boost::json;

Task<Answer> show_health(const Call&) {
    Answer answer;
    answer.body = "ok\n";
    co_return answer;
}

Task<Answer> show_readiness(const Call& call) {
    json::array reasons;
    for (const auto& reason : call.services.status.reasons_not_ready()) reasons.emplace_back(reason);
    const bool ready = reasons.empty();
    auto answer = json_answer(json::serialize(json::object{{"ready", ready}, {"reasons", std::move(reasons)}}));
    if (!ready) answer.status = 503;
    co_return answer;
}

Task<Answer> show_metrics(const Call& call) {
    Answer answer;
    answer.content_type = "text/plain; version=0.0.4; charset=utf-8";
    answer.body = call.services.metrics.text();
    co_return answer;
}

Task<Answer> show_policies(const Call& call) {
    co_return json_answer(idempotency::policy_page_json(*call.services.status.config(), "/.well-known/idempotency"));
}

}  // namespace oncegate::admin
