// The policy page for programs. Its shape is a promise: members are added, never renamed (config/README.md).

#include <fmt/format.h>

#include <algorithm>
#include <boost/json/serialize.hpp>

#include "config/units.hpp"
#include "core/policy/enum_names.hpp"
#include "core/policy/problem.hpp"
#include "core/record/scope.hpp"
#include "idempotency/discovery/page.hpp"
#include "idempotency/stored_request.hpp"

namespace oncegate::idempotency {

namespace {

namespace json = boost::json;

template <class Items, class Convert>
json::array array_of(const Items& items, Convert convert) {
    json::array out;
    for (const auto& item : items) out.emplace_back(convert(item));
    return out;
}

json::value or_null(const std::string& text) { return text.empty() ? json::value() : json::value(text); }

json::object key_json(const core::KeyRule& rule) {
    const auto name = [](const core::KeyLocation& location) {
        return fmt::format("{}:{}", to_string(location.kind), location.name);
    };
    const bool dated = rule.required == core::KeyRule::Required::from_date;
    return {{"from", array_of(rule.from, [&](const auto& locations) { return array_of(locations, name); })},
            {"required", rule.required == core::KeyRule::Required::yes},
            {"required_from", dated ? json::value(config::date_text(rule.required_from)) : json::value()},
            {"syntax", to_string(rule.syntax)},
            {"min_length", rule.min_length},
            {"max_length", rule.max_length},
            {"pattern", or_null(rule.pattern_text)},
            {"reject_personal_data", rule.reject_personal_data},
            {"ignore_uuid_case", rule.ignore_uuid_case}};
}

json::value fingerprint_json(const core::FingerprintRule& rule) {
    if (rule.off) return nullptr;
    const auto name = [](const core::FingerprintPart& part) {
        if (part.name.empty()) return std::string(to_string(part.kind));
        return fmt::format("{}:{}{}", to_string(part.kind), part.name, part.optional ? "?" : "");
    };
    return json::object{{"include", array_of(rule.include, name)},
                        {"body", to_string(rule.body)},
                        {"ignore", array_of(rule.ignore, [](const std::string& pointer) { return pointer; })},
                        {"mismatch_status", rule.mismatch_status}};
}

json::object errors_json(const core::ErrorTemplates& templates) {
    json::object out;
    for (const auto& [kind, one] : templates) out[core::fragment(kind)] = one.content_type;
    return out;
}

json::object route_json(const config::Route& route, std::string_view page_url, std::uint64_t body_limit) {
    const core::Policy& policy = *route.policy;
    const bool is_async = policy.delivery == core::Delivery::async;
    const auto& own_page = policy.documentation;
    return {{"route", route.name},
            {"mode", to_string(policy.mode)},
            {"host", or_null(route.match.host)},
            {"path", route.match.path ? route.match.path->text() : "/**"},
            {"methods", array_of(route.enforced_methods, [](const std::string& method) { return method; })},
            {"documentation", own_page.empty() ? page_url : std::string_view(own_page)},
            {"key", key_json(policy.key)},
            {"scope",
             array_of(policy.scope, [](const auto& part) { return core::name_of(part) + (part.optional ? "?" : ""); })},
            {"fingerprint", fingerprint_json(policy.fingerprint)},
            {"in_flight",
             {{"action", to_string(policy.in_flight.action)},
              {"wait_ms", policy.in_flight.wait.count()},
              {"retry_after_ms", policy.in_flight.retry_after.count()}}},
            {"unknown_outcome", to_string(policy.unknown_outcome)},
            {"delivery", to_string(policy.delivery)},
            {"accepted_status", is_async ? json::value(policy.accepted.status) : json::value()},
            {"background_retry", policy.unknown_outcome == core::UnknownOutcome::retry && policy.stores_requests()},
            {"request_body_limit", is_async ? std::min(body_limit, max_stored_request_bytes) : body_limit},
            {"record",
             {{"free_statuses", policy.record.free_statuses.describe()},
              {"unknown_statuses", policy.record.unknown_statuses.describe()},
              {"upstream_decides", policy.record.upstream_decides},
              {"body_limit", policy.record.body_limit},
              {"respect_no_store", policy.record.respect_no_store}}},
            {"replay",
             {{"mode", to_string(policy.replay.mode)},
              {"marker", or_null(policy.replay.marker)},
              {"date", to_string(policy.replay.date)}}},
            {"ttl_ms", policy.ttl.count()},
            {"after_ttl", to_string(policy.after_ttl)},
            {"tombstone_ms", policy.tombstone.count()},
            {"store_down", to_string(policy.store_down)},
            {"status_endpoint", policy.status_endpoint},
            {"errors", errors_json(policy.errors)}};
}

json::object problem_json(core::ProblemKind kind, std::string_view page_url) {
    return {{"type", fmt::format("{}#{}", page_url, core::fragment(kind))},
            {"code", core::fragment(kind)},
            {"status", core::default_status(kind)},
            {"title", core::title(kind)},
            {"explanation", core::explanation(kind)}};
}

}  // namespace

std::string policy_page_json(const config::Config& config, std::string_view page_url) {
    json::array routes;
    for (const auto& route : config.routes) {
        if (!route.policy || route.policy->mode == core::Mode::off) continue;
        routes.push_back(route_json(route, page_url, config.server.limits.request_body));
    }
    const auto& limits = config.server.limits;
    return json::serialize(json::object{
        {"promise",
         "A request with an idempotency key is forwarded automatically at most once within the key's lifetime; every "
         "later request with the same key gets the recorded response. This is not exactly-once: when a forwarded "
         "request breaks off, its outcome is unknown, and the answer says so."},
        {"draft", "draft-ietf-httpapi-idempotency-key-header-07"},
        {"limits", {{"request_head", limits.request_head}, {"request_body", limits.request_body}}},
        {"routes", std::move(routes)},
        {"problems", array_of(core::all_problem_kinds(), [&](auto kind) { return problem_json(kind, page_url); })}});
}

}  // namespace oncegate::idempotency
