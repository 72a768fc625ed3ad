// Reads the policy settings that control how the proxy sends stored requests to the upstream in the background:
// `completer` (the retry schedule), `delivery`, `accepted` and `order`.

#include <fmt/format.h>

#include "config/format.hpp"
#include "config/policy/settings.hpp"
#include "config/schema/definition.hpp"
#include "config/units.hpp"
#include "config/yaml/readers.hpp"
#include "config/yaml/section.hpp"
#include "core/policy/enum_names.hpp"

namespace oncegate::config {

namespace {

using core::CompleterRule;
using core::Delivery;
using core::Policy;

const Choice<Delivery> delivery_modes{core::named_values<Delivery>()};

/// Reads the initial and maximum retry delay, such as `5s..5m`.
void read_backoff(const Node& node, Diagnostics& errors, CompleterRule& rule) {
    const auto value = text(node, errors);
    if (!value) return;
    const auto separator = value->find("..");
    const auto first = parse_duration(value->substr(0, separator));
    const auto longest = parse_duration(separator == std::string::npos ? "" : value->substr(separator + 2));
    const milliseconds min(node.type->min);
    const milliseconds max(node.type->max);
    if (!first || !longest || *first > *longest) {
        errors.add(node, "'{}' is not a valid duration range; use MIN..MAX, such as 5s..5m", *value);
    } else if (*first < min || *longest > max) {
        errors.add(node, "both durations must be between {} and {}", duration_text(min), duration_text(max));
    } else {
        rule.backoff_min = *first;
        rule.backoff_max = *longest;
    }
}

void read_completer(const Node& node, Diagnostics& errors, Policy& policy) {
    auto& rule = policy.completer.emplace();
    Section section(node, errors);
    section.read("after", rule.after, Duration{});
    section.read("attempts", rule.attempts, Integer{});
    if (const Node* backoff = section.find("backoff")) read_backoff(*backoff, errors, rule);
    section.finish();
}

std::string show_completer(const Policy& policy) {
    if (!policy.completer) return {};
    const auto& rule = *policy.completer;
    return fmt::format("{{after: {}, attempts: {}, backoff: {}..{}}}", duration_text(rule.after), rule.attempts,
                       duration_text(rule.backoff_min), duration_text(rule.backoff_max));
}

void read_accepted(const Node& node, Diagnostics& errors, Policy& policy) {
    const auto errors_before = errors.count();
    core::AcceptedResponse response;
    Section section(node, errors);
    section.read("status", response.status, Integer{});
    const Node* type = section.find("content_type");
    if (type != nullptr) response.content_type = media_type(*type, errors).value_or("");
    section.read("body", response.body, text);
    section.finish();
    if (errors.count() != errors_before) return;
    const bool forbids_body = response.status == 204 || response.status == 205;
    if (forbids_body && !response.body.empty())
        return errors.add(node, "a response with status {} cannot have a body", response.status);
    if (type != nullptr && response.body.empty()) return errors.add(*type, "has no effect unless accepted.body is set");
    policy.accepted = std::move(response);
}

std::string show_accepted(const Policy& policy) {
    if (policy.delivery != Delivery::async) return {};
    const auto& [status, type, body] = policy.accepted;
    if (body.empty()) return fmt::format("{{status: {}}}", status);
    return fmt::format("{{status: {}, content_type: {}, body: {}}}", status, yaml_text(type), yaml_text(body));
}

/// Reads a value such as `json:/data/id` and returns its JSON pointer.
std::optional<std::string> json_source(const Node& node, Diagnostics& errors) {
    if (!text(node, errors)) return std::nullopt;
    if (!node.text.starts_with("json:/")) return errors.reject(node, "must have the form json:/POINTER");
    Node pointer = node;
    pointer.text = node.text.substr(node.text.find('/'));
    return json_pointer(pointer, errors);
}

void read_order(const Node& node, Diagnostics& errors, Policy& policy) {
    auto& rule = policy.order.emplace();
    Section section(node, errors);
    section.read("entity", rule.entity, json_source);
    section.read("sequence", rule.sequence, json_source);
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
        field<&Policy::delivery>("delivery", delivery_modes),
        {"accepted", read_accepted, show_accepted},
        {"order", read_order, show_order},
    };
}

}  // namespace oncegate::config
