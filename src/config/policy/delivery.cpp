// The rows about requests that the proxy sends by itself: the completer, messages that are taken in, and their order.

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

constexpr Duration any_moment{milliseconds(1), std::chrono::hours(24)};
constexpr std::uint64_t most_attempts = 1000;

const Choice<Delivery> deliveries{core::named_values<Delivery>()};

/// `5s..5m`: the first pause and the longest.
void read_backoff(const Node& node, Problems& problems, CompleterRule& rule) {
    const auto written = text(node, problems);
    if (!written) return;
    const auto dots = written->find("..");
    std::string why;
    const auto first = dots == std::string::npos ? std::nullopt : parse_duration(written->substr(0, dots), why);
    const auto longest = dots == std::string::npos ? std::nullopt : parse_duration(written->substr(dots + 2), why);
    if (!first || !longest || *first > *longest) {
        problems.add(node, "'" + *written + "' is not a span of durations; write 5s..5m");
    } else if (*first < any_moment.least || *longest > any_moment.most) {
        problems.add(node,
                     "must lie within " + duration_text(any_moment.least) + ".." + duration_text(any_moment.most));
    } else {
        rule.backoff_first = *first;
        rule.backoff_longest = *longest;
    }
}

void read_completer(const Node& node, Problems& problems, Policy& policy) {
    const auto before = problems.count();
    CompleterRule rule;
    Section section(node, problems);
    section.read("after", rule.after, any_moment);
    section.read("attempts", rule.attempts, Integer{1, most_attempts});
    if (const Node* backoff = section.take("backoff")) read_backoff(*backoff, problems, rule);
    section.finish();
    if (problems.count() == before) policy.completer = rule;
}

std::string show_completer(const Policy& policy) {
    if (!policy.completer) return {};
    const auto& rule = *policy.completer;
    return "{after: " + duration_text(rule.after) + ", attempts: " + std::to_string(rule.attempts) +
           ", backoff: " + duration_text(rule.backoff_first) + ".." + duration_text(rule.backoff_longest) + "}";
}

std::string show_delivery(const Policy& policy) { return policy.delivery == Delivery::async ? "async" : "sync"; }

/// 200 to 299: any other would tell the sender that its message was not taken.
std::optional<int> success(const Node& node, Problems& problems) {
    const auto written = Integer{200, 299}(node, problems);
    if (!written) return std::nullopt;
    return static_cast<int>(*written);
}

void read_accepted(const Node& node, Problems& problems, Policy& policy) {
    const auto before = problems.count();
    core::AcceptedResponse answer;
    Section section(node, problems);
    section.read("status", answer.status, success);
    const Node* type = section.take("content_type");
    if (type != nullptr) answer.content_type = media_type(*type, problems).value_or("");
    section.read("body", answer.body, text);
    section.finish();
    if (problems.count() != before) return;
    const bool has_no_content = answer.status == 204 || answer.status == 205;
    if (has_no_content && !answer.body.empty())
        return problems.add(node, "an answer with status " + std::to_string(answer.status) + " has no body");
    if (type != nullptr && answer.body.empty()) return problems.add(*type, "has no effect without a body");
    if (!answer.body.empty() && answer.content_type.empty()) answer.content_type = "application/json";
    policy.accepted = std::move(answer);
}

std::string show_accepted(const Policy& policy) {
    if (policy.delivery != Delivery::async) return {};
    std::string out = "{status: " + std::to_string(policy.accepted.status);
    if (!policy.accepted.body.empty()) {
        out.append(", content_type: ").append(yaml_text(policy.accepted.content_type));
        out.append(", body: ").append(yaml_text(policy.accepted.body));
    }
    return out.append("}");
}

/// `json:/data/id`.
std::string read_place(Section& section, std::string_view key, Problems& problems) {
    constexpr std::string_view prefix = "json:";
    const Node* node = section.need(key);
    const auto written = node == nullptr ? std::nullopt : text(*node, problems);
    if (!written) return {};
    if (!written->starts_with("json:/")) {
        problems.add(*node, "must be json:/POINTER");
        return {};
    }
    Node pointer = *node;
    pointer.text = written->substr(prefix.size());
    return json_pointer(pointer, problems).value_or("");
}

void read_order(const Node& node, Problems& problems, Policy& policy) {
    const auto before = problems.count();
    core::OrderRule rule;
    Section section(node, problems);
    rule.entity = read_place(section, "entity", problems);
    rule.sequence = read_place(section, "sequence", problems);
    section.finish();
    if (problems.count() == before) policy.order = std::move(rule);
}

std::string show_order(const Policy& policy) {
    if (!policy.order) return {};
    return "{entity: " + yaml_text("json:" + policy.order->entity) +
           ", sequence: " + yaml_text("json:" + policy.order->sequence) + "}";
}

}  // namespace

std::vector<Setting> delivery_settings() {
    return {
        {"completer", read_completer, show_completer},
        {"delivery", [](const Node& n, Problems& e, Policy& p) { read_into(p.delivery, n, e, deliveries); },
         show_delivery},
        {"accepted", read_accepted, show_accepted},
        {"order", read_order, show_order},
    };
}

}  // namespace oncegate::config
