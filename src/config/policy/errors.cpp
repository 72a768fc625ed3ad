// The rows `errors` and `documentation`: problem documents or templates by the name of the problem, and where they
// point.

#include <fmt/format.h>

#include "config/format.hpp"
#include "config/policy/settings.hpp"
#include "config/yaml/readers.hpp"
#include "config/yaml/section.hpp"

namespace oncegate::config {

namespace {

using core::Policy;

std::optional<core::ErrorTemplate> read_template(const Node& node, Diagnostics& errors) {
    const auto before = errors.count();
    core::ErrorTemplate out;
    Section section(node, errors);
    section.read("content_type", out.content_type, media_type);
    section.read_required("body", out.body, text);
    section.finish();
    if (errors.count() != before) return std::nullopt;
    const auto valid = core::validate_template(out);
    if (valid) return out;
    return errors.reject(*node.find("body"), "{}", valid.error().message);
}

void read_errors(const Node& node, Diagnostics& errors, Policy& policy) {
    policy.errors.clear();
    if (node.kind == Node::Kind::scalar) {
        if (node.text != "problem") errors.add(node, "must be problem, or templates by problem name");
        return;
    }
    Section templates(node, errors);
    for (const auto kind : core::all_problem_kinds()) {
        const Node* one = templates.optional(core::fragment(kind));
        if (one == nullptr) continue;
        if (!core::has_route(kind)) {
            errors.add(*one, "is answered before a route is known, always as a problem document");
            continue;
        }
        if (auto read = read_template(*one, errors)) policy.errors.insert_or_assign(kind, std::move(*read));
    }
    templates.finish();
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
        field<&Policy::documentation>("documentation", http_url, Setting::Blank::ignored),
    };
}

}  // namespace oncegate::config
