#include "admin/policies.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/json/serialize.hpp>

#include "base/enum_names.hpp"
#include "config/format.hpp"
#include "core/policy/problem.hpp"
#include "idempotency/identity.hpp"

namespace oncegate::admin {

namespace {

namespace json = boost::json;

constexpr std::string_view page_url = "/.well-known/idempotency";

template <class Items, class Convert>
json::array to_json_array(const Items& items, Convert convert) {
    json::array out;
    for (const auto& item : items) out.emplace_back(convert(item));
    return out;
}

template <class Part>
json::array part_names(const std::vector<Part>& parts) {
    return to_json_array(parts, [](const Part& part) { return config::part_name(part); });
}

json::value text_or_null(const std::string& text) { return text.empty() ? json::value() : json::value(text); }

json::object key_json(const core::KeyRule& rule) {
    json::object out{{"from", to_json_array(rule.from, part_names<core::KeyLocation>)},
                     {"required", rule.required},
                     {"syntax", base::name_of(rule.syntax)},
                     {"min_length", 1},
                     {"max_length", rule.max_length},
                     {"pattern", text_or_null(rule.pattern_text)},
                     {"reject_personal_data", rule.reject_personal_data},
                     {"ignore_uuid_case", rule.ignore_uuid_case}};
    return out;
}

json::value fingerprint_json(const core::FingerprintRule& rule) {
    if (rule.off) return nullptr;
    return json::object{{"include", part_names(rule.include)},
                        {"body", base::name_of(rule.body)},
                        {"ignore", to_json_array(rule.ignore, std::identity())},
                        {"mismatch_status", rule.mismatch_status}};
}

json::object errors_json(const core::ErrorTemplates& templates) {
    json::object out;
    for (const auto& [kind, error_template] : templates) out[core::fragment(kind)] = error_template.content_type;
    return out;
}

json::object route_policy_json(const config::Route& route, std::uint64_t body_limit) {
    const core::Policy& policy = *route.policy;
    const bool is_async = policy.delivery == core::Delivery::async;
    const auto& custom_page = policy.documentation;
    return {{"route", route.name},
            {"mode", base::name_of(policy.mode)},
            {"host", text_or_null(route.match.host)},
            {"path", route.match.path ? route.match.path->text() : "/**"},
            // The values can be secrets, such as one that a CDN adds to each request.
            {"headers", to_json_array(route.match.headers, [](http::FieldView header) { return header.name; })},
            {"methods", to_json_array(route.enforced_methods, std::identity())},
            {"documentation", custom_page.empty() ? page_url : std::string_view(custom_page)},
            {"signature_header", route.signature ? json::value(route.signature->header) : json::value()},
            {"key", key_json(policy.key)},
            {"scope", part_names(policy.scope)},
            {"fingerprint", fingerprint_json(policy.fingerprint)},
            {"in_flight",
             {{"action", base::name_of(policy.in_flight.action)},
              {"wait_ms", policy.in_flight.wait.count()},
              {"retry_after_ms", core::InFlightRule::retry_after.count()}}},
            {"unknown_outcome", base::name_of(policy.unknown_outcome)},
            {"delivery", base::name_of(policy.delivery)},
            {"accepted_status", is_async ? json::value(policy.accepted.status) : json::value()},
            {"background_retry", policy.unknown_outcome == core::UnknownOutcomeRule::retry && policy.stores_requests()},
            {"request_body_limit", is_async ? std::min(body_limit, idempotency::max_stored_request_bytes) : body_limit},
            {"record",
             {{"free_statuses", policy.record.free_statuses.describe()},
              {"unknown_statuses", policy.record.unknown_statuses.describe()},
              {"upstream_decides", policy.record.upstream_decides},
              {"body_limit", policy.record.body_limit},
              {"respect_no_store", policy.record.respect_no_store}}},
            {"replay",
             {{"mode", base::name_of(policy.replay.mode)},
              {"marker", core::replay_marker},
              {"date", base::name_of(policy.replay.date)}}},
            {"ttl_ms", policy.ttl.count()},
            {"after_ttl", base::name_of(policy.after_ttl)},
            {"tombstone_ms", policy.tombstone.count()},
            {"store_down", base::name_of(policy.store_down)},
            {"status_endpoint", false},
            {"errors", errors_json(policy.errors)}};
}

json::object problem_type_json(core::ProblemKind kind) {
    return {{"type", fmt::format("{}#{}", page_url, core::fragment(kind))},
            {"code", core::fragment(kind)},
            {"status", core::default_status(kind)},
            {"title", core::title(kind)},
            {"explanation", core::explanation(kind)}};
}

}  // namespace

std::string policies_json(const config::Config& config) {
    json::array routes;
    for (const auto& route : config.routes) {
        if (!route.policy || route.policy->mode == core::Mode::off) continue;
        routes.push_back(
            route_policy_json(route, route.request_body_limit.value_or(config.server.limits.request_body)));
    }
    const auto& limits = config.server.limits;
    return json::serialize(json::object{
        {"promise",
         "By default, a request with an idempotency key is forwarded at most once before the key expires. Later "
         "requests with the same key receive the recorded response. If a forwarded request is interrupted, its "
         "outcome is unknown, and the client receives an error that reports this. An exactly-once guarantee needs "
         "a service that saves a receipt with each change."},
        {"draft", "draft-ietf-httpapi-idempotency-key-header-09"},
        {"limits", {{"request_head", limits.request_head}, {"request_body", limits.request_body}}},
        {"routes", std::move(routes)},
        {"problems", to_json_array(core::all_problem_kinds(), problem_type_json)}});
}

}  // namespace oncegate::admin
