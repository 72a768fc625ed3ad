// Policy settings for error responses: custom templates (`errors`) and the documentation URL (`documentation`).

#include <fmt/format.h>

#include "config/format.hpp"
#include "config/policy/settings.hpp"
#include "config/yaml/readers.hpp"
#include "config/yaml/section.hpp"

namespace oncegate::config {

namespace {

using core::Policy;

std::optional<core::ErrorTemplate> read_template(const Node& node, Diagnostics& errors) {
    const auto errors_before = errors.count();
    core::ErrorTemplate out;
    Section section(node, errors);
    section.read("content_type", out.content_type, media_type);
    section.read("body", out.body, text);
    section.finish();
    if (errors.count() != errors_before) return std::nullopt;
    const auto valid = core::validate_template(out);
    if (valid) return out;
    return errors.reject(*node.find("body"), "{}", valid.error().message);
}

void read_errors(const Node& node, Diagnostics& errors, Policy& policy) {
    policy.errors.clear();
    if (node.kind == Node::Kind::scalar) {
        if (node.text != "problem") errors.add(node, "must be 'problem' or a mapping of problem types to templates");
        return;
    }
    if (node.kind != Node::Kind::mapping) return errors.add(node, "expected a mapping");
    std::vector<std::string> names;
    for (const auto kind : core::all_problem_kinds()) {
        const Node* template_node = node.find(names.emplace_back(core::fragment(kind)));
        if (template_node == nullptr) continue;
        if (!core::has_route(kind)) {
            errors.add(*template_node, "cannot be customized because this error occurs before a route is selected");
            continue;
        }
        if (auto error_template = read_template(*template_node, errors))
            policy.errors.insert_or_assign(kind, std::move(*error_template));
    }
    for (const auto& entry : node.entries) {
        if (std::ranges::count(names, entry.key) == 0) report_unknown_key(node, entry, names, errors);
    }
}

std::string show_errors(const Policy& policy) {
    if (policy.errors.empty()) return "problem";
    const auto entry = [](const auto& item) {
        return fmt::format("{}: {{ content_type: {}, body: {} }}", core::fragment(item.first),
                           yaml_text(item.second.content_type), yaml_text(item.second.body));
    };
    return fmt::format("{{ {} }}", comma_separated(policy.errors, entry));
}

}  // namespace

std::vector<Setting> error_settings() {
    return {
        {"errors", read_errors, show_errors},
        field<&Policy::documentation>("documentation", http_url),
    };
}

}  // namespace oncegate::config
