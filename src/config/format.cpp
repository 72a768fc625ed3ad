#include "config/format.hpp"

#include <algorithm>

#include "base/enum_names.hpp"
#include "base/text/ascii.hpp"
#include "core/record/scope.hpp"

namespace oncegate::config {

namespace {

/// Returns true if the text needs no quotes in YAML, even inside a flow collection.
bool is_plain(std::string_view text) {
    if (text.empty() || !(base::is_alpha(text.front()) || base::is_digit(text.front()) || text.front() == '/'))
        return false;
    if (text == "null" || text.ends_with(':')) return false;
    return std::ranges::all_of(text, [](char c) {
        return base::is_alpha(c) || base::is_digit(c) || std::string_view("/:._-+%=&@~").contains(c);
    });
}

std::string kind_and_name(const auto& part) {
    return fmt::format("{}{}{}", base::name_of(part.kind), part.name.empty() ? "" : ":", part.name);
}

std::string format_compound_key(const std::vector<core::KeyLocation>& parts) {
    return parts.size() == 1 ? yaml_text(parts.front()) : fmt::format("{{all: {}}}", yaml_text(parts));
}

}  // namespace

std::string yaml_text(std::string_view text) {
    if (is_plain(text)) return std::string(text);
    std::string out = "\"";
    for (const char c : text) {
        if (c == '"' || c == '\\') {
            out.append(1, '\\').append(1, c);
        } else if (base::is_control(c)) {
            out += fmt::format("\\x{:02x}", static_cast<int>(c));
        } else {
            out.append(1, c);
        }
    }
    return out + '"';
}

std::string yaml_text(const core::StatusSet& statuses) { return fmt::format("[{}]", statuses.describe("\"")); }

std::string yaml_text(const core::KeyLocation& location) { return yaml_text(part_name(location)); }

std::string yaml_text(const std::vector<std::vector<core::KeyLocation>>& from) {
    if (from.size() == 1) return format_compound_key(from.front());
    return fmt::format("{{any: [{}]}}", comma_separated(from, format_compound_key));
}

std::string part_name(const core::ScopePart& part) { return core::scope_part_name(part) + (part.optional ? "?" : ""); }

std::string part_name(const core::CredentialPart& part) { return kind_and_name(part); }

std::string part_name(const core::KeyLocation& location) { return kind_and_name(location); }

std::string part_name(const core::FingerprintPart& part) { return kind_and_name(part) + (part.optional ? "?" : ""); }

std::string yaml_text(const std::vector<core::LabelRule>& labels) {
    const auto entry = [](const core::LabelRule& label) {
        if (label.source == core::LabelRule::Source::key) return label.name + ": key";
        if (label.source == core::LabelRule::Source::auth)
            return label.name + ": " + yaml_text("auth:" + label.location.name);
        const bool is_claim = label.source == core::LabelRule::Source::jwt;
        return label.name + ": " + (is_claim ? yaml_text("jwt:" + label.location.name) : yaml_text(label.location));
    };
    return fmt::format("{{{}}}", comma_separated(labels, entry));
}

}  // namespace oncegate::config
