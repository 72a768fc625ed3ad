// The rows about requests that the proxy sends by itself: the completer, messages that are taken in, and their order.

#include <fmt/format.h>

#include "config/format.hpp"
#include "config/policy/settings.hpp"
#include "config/units.hpp"
#include "config/yaml/readers.hpp"
#include "config/yaml/section.hpp"
#include "core/policy/enum_names.hpp"

namespace oncegate::config {

namespace {

using core::CompleterRule;
using core::Delivery;
using core::Policy;

constexpr Duration delay_range{milliseconds(1), std::chrono::hours(24)};
constexpr std::uint64_t max_attempts = 1000;

const Choice<Delivery> deliveries{core::named_values<Delivery>()};

/// `5s..5m`: the first pause and the longest.
void read_backoff(const Node& node, Diagnostics& errors, CompleterRule& rule) {
    const auto written = text(node, errors);
    if (!written) return;
    const auto dots = written->find("..");
    const auto first = parse_duration(written->substr(0, dots));
    const auto longest = parse_duration(dots == std::string::npos ? "" : written->substr(dots + 2));
    if (!first || !longest || *first > *longest) {
        errors.add(node, "'{}' is not a span of durations; write 5s..5m", *written);
    } else if (*first < delay_range.min || *longest > delay_range.max) {
        errors.add(node, "must lie within {}..{}", duration_text(delay_range.min), duration_text(delay_range.max));
    } else {
        rule.backoff_first = *first;
        rule.backoff_longest = *longest;
    }
}

void read_completer(const Node& node, Diagnostics& errors, Policy& policy) {
    auto& rule = policy.completer.emplace();
    Section section(node, errors);
    section.read("after", rule.after, delay_range);
    section.read("attempts", rule.attempts, Integer{1, max_attempts});
    if (const Node* backoff = section.optional("backoff")) read_backoff(*backoff, errors, rule);
    section.finish();
}

std::string show_completer(const Policy& policy) {
    if (!policy.completer) return {};
    const auto& rule = *policy.completer;
    return fmt::format("{{after: {}, attempts: {}, backoff: {}..{}}}", duration_text(rule.after), rule.attempts,
                       duration_text(rule.backoff_first), duration_text(rule.backoff_longest));
}

void read_accepted(const Node& node, Diagnostics& errors, Policy& policy) {
    const auto before = errors.count();
    core::AcceptedResponse answer;
    Section section(node, errors);
    section.read("status", answer.status, Integer{200, 299});
    const Node* type = section.optional("content_type");
    if (type != nullptr) answer.content_type = media_type(*type, errors).value_or("");
    section.read("body", answer.body, text);
    section.finish();
    if (errors.count() != before) return;
    const bool has_no_content = answer.status == 204 || answer.status == 205;
    if (has_no_content && !answer.body.empty())
        return errors.add(node, "an answer with status {} has no body", answer.status);
    if (type != nullptr && answer.body.empty()) return errors.add(*type, "has no effect without a body");
    if (!answer.body.empty() && answer.content_type.empty()) answer.content_type = "application/json";
    policy.accepted = std::move(answer);
}

std::string show_accepted(const Policy& policy) {
    if (policy.delivery != Delivery::async) return {};
    const auto& [status, type, body] = policy.accepted;
    if (body.empty()) return fmt::format("{{status: {}}}", status);
    return fmt::format("{{status: {}, content_type: {}, body: {}}}", status, yaml_text(type), yaml_text(body));
}

/// `json:/data/id`.
std::optional<std::string> json_source(const Node& node, Diagnostics& errors) {
    if (!text(node, errors)) return std::nullopt;
    if (!node.text.starts_with("json:/")) return errors.reject(node, "must be json:/POINTER");
    Node pointer = node;
    pointer.text = node.text.substr(node.text.find('/'));
    return json_pointer(pointer, errors);
}

void read_order(const Node& node, Diagnostics& errors, Policy& policy) {
    auto& rule = policy.order.emplace();
    Section section(node, errors);
    section.read_required("entity", rule.entity, json_source);
    section.read_required("sequence", rule.sequence, json_source);
    section.finish();
}

std::string show_order(const Policy& policy) {
    if (!policy.order) return {};
    return fmt::format("{{entity: {}, sequence: {}}}", yaml_text("json:" + policy.order->entity),
                       yaml_text("json:" + policy.order->sequence));
}

}  // namespace

std::vector<Setting> delivery_settings() {
    return {
        {"completer", read_completer, show_completer},
        field<&Policy::delivery>("delivery", deliveries),
        {"accepted", read_accepted, show_accepted},
        {"order", read_order, show_order},
    };
}

}  // namespace oncegate::config
