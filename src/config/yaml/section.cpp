#include "config/yaml/section.hpp"

#include <fmt/format.h>

#include <map>
#include <set>

#include "base/result.hpp"
#include "config/schema/definition.hpp"

namespace oncegate::config {

namespace {

/// Maps a configuration section to those of its keys that users often put in the wrong section by indenting them
/// incorrectly.
const std::map<std::string_view, std::set<std::string_view>> keys_by_section{
    {"server", {"listeners", "trusted_proxies", "limits"}},
    {"upstreams.NAME", {"servers", "health", "balance", "handoff", "pool", "ejection"}},
    {"match", {"methods", "path"}},
    {"routes[]", {"upstream", "idempotency"}},
    {"idempotency",
     {"scope", "ttl", "lease", "in_flight", "fingerprint", "record", "replay", "key", "unknown_outcome"}},
};

/// Returns a hint to check the indentation if `key` belongs to another section, and otherwise an empty string.
std::string indentation_hint(std::string_view key, std::string_view path) {
    // Suggest an indentation error only in outer sections and in a route's `match` and `idempotency` blocks. Elsewhere
    // the hint would mislead: a user who writes `key` under `tls` means `private_key`, not `idempotency.key`.
    const bool is_shallow =
        path.find('.') == std::string_view::npos || path.ends_with(".match") || path.ends_with(".idempotency");
    if (!is_shallow) return {};
    for (const auto& [section, keys] : keys_by_section) {
        if (keys.contains(key) && !path.ends_with(section)) {
            return fmt::format("; this key belongs under '{}', so check its indentation", section);
        }
    }
    return {};
}

}  // namespace

Section::Section(const Node& node, Diagnostics& errors, std::string_view example) : node_(node), errors_(errors) {
    base::require(node.type != nullptr, "a configuration section has no type");
    if (node.kind == Node::Kind::mapping) return;
    const auto* message = node.kind == Node::Kind::blank ? "has no value; expected a mapping" : "expected a mapping";
    errors.add(node, "{}{}{}", message, example.empty() ? "" : ", such as ", example);
}

const Node* Section::find(std::string_view key) {
    const Definition* definition = node_.type->find(key);
    base::require(definition != nullptr, "a setting is missing from config/schema/table.cpp");
    const Node* value = node_.find(key);
    if (value == nullptr) {
        if (node_.kind == Node::Kind::mapping && definition->if_absent.kind == Default::Kind::required)
            errors_.add(node_, "missing required key '{}'", key);
        return nullptr;
    }
    const auto blank = definition->type.blank;
    if (value->kind != Node::Kind::blank || blank == ValueType::Blank::empty) return value;
    if (blank == ValueType::Blank::invalid) errors_.add(*value, "has no value; set a value or remove the key");
    return nullptr;
}

void Section::finish() {
    for (const auto& entry : node_.entries) {
        if (node_.type->find(entry.key) != nullptr) continue;
        std::vector<std::string> known;
        for (const auto& field : node_.type->fields()) known.emplace_back(field.key);
        report_unknown_key(node_, entry, known, errors_);
    }
}

void report_unknown_key(const Node& mapping, const Node::Entry& entry, const std::vector<std::string>& known,
                        Diagnostics& errors) {
    auto hint = name_hint(entry.key, known);
    const auto indentation = indentation_hint(entry.key, mapping.path);
    if (!indentation.empty() && !hint.starts_with("; did you mean")) hint = indentation;
    errors.add(entry.location, "unknown key '{}'{}{}{}", entry.key, mapping.path.empty() ? "" : " in ", mapping.path,
               hint);
}

}  // namespace oncegate::config
