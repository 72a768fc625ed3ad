#include "config/schema/setting.hpp"

#include <map>
#include <set>

#include "base/result.hpp"

namespace oncegate::config {

namespace {

/// Maps a configuration section to those of its keys that users often put in the wrong section by indenting them
/// incorrectly.
const std::map<std::string_view, std::set<std::string_view>> keys_by_section{
    {"server", {"listeners", "trusted_proxies", "limits"}},
    {"upstreams.NAME", {"servers", "health", "handoff", "pool", "ejection"}},
    {"match", {"methods", "path"}},
    {"routes[]", {"upstream", "idempotency"}},
    {"idempotency",
     {"scope", "ttl", "lease", "in_flight", "fingerprint", "record", "replay", "key", "unknown_outcome"}},
};

/// Returns a hint to check the indentation if `key` belongs to another section, and otherwise an empty string.
std::string indentation_hint(std::string_view key, std::string_view path) {
    // Suggest an indentation error only in outer sections and in a route's `match` and `idempotency` blocks. Elsewhere
    // the hint would mislead: a user who writes `key` under `tls` means `private_key`, not `idempotency.key`.
    const bool is_shallow = !path.contains('.') || path.ends_with(".match") || path.ends_with(".idempotency");
    if (!is_shallow) return {};
    for (const auto& [section, keys] : keys_by_section) {
        if (keys.contains(key) && !path.ends_with(section)) {
            return fmt::format("; this key belongs under '{}', so check its indentation", section);
        }
    }
    return {};
}

}  // namespace

Section::Section(const Node& node, Diagnostics& errors) : node_(node), errors_(errors), errors_before_(errors.count()) {
    base::require(node.type != nullptr, "a configuration section has no type");
    if (node.kind != Node::Kind::mapping) {
        errors.add(node, "{}expected a mapping{}{}", node.kind == Node::Kind::blank ? "has no value; " : "",
                   node.type->example.empty() ? "" : ", such as ", node.type->example);
        return;
    }
    std::vector<std::string> known;
    for (const auto* field : node.type->fields()) {
        known.emplace_back(field->key);
        const Node* value = node.find(field->key);
        const bool is_missing = value == nullptr && field->if_absent.kind == Default::Kind::required;
        const bool is_blank = value != nullptr && value->kind == Node::Kind::blank && !field->type.is_nullable;
        if (is_missing) errors.add(node, "missing required key '{}'", field->key);
        if (is_blank) errors.add(*value, "has no value; set a value or remove the key");
        if (is_missing || is_blank) invalid_keys_.push_back(field->key);
    }
    for (const auto& entry : node.entries) {
        if (entry.value.type == nullptr) report_unknown_key(node, entry, known, errors);
    }
}

const Node* Section::find(std::string_view key) const {
    base::require(node_.type->find(key) != nullptr, "a setting is missing from its table");
    const Node* value = node_.find(key);
    return value != nullptr && value->kind == Node::Kind::blank ? nullptr : value;
}

bool Section::has_errors(std::string_view key) const { return std::ranges::contains(invalid_keys_, key); }

void report_unknown_key(const Node& mapping, const Node::Entry& entry, const std::vector<std::string>& known,
                        Diagnostics& errors) {
    auto hint = name_hint(entry.key, known);
    const auto indentation = indentation_hint(entry.key, mapping.path);
    if (!indentation.empty() && !hint.starts_with("; did you mean")) hint = indentation;
    errors.add(entry.location, "unknown key '{}'{}{}{}", entry.key, mapping.path.empty() ? "" : " in ", mapping.path,
               hint);
}

void read_value(const Node& node, Diagnostics& errors, bool& target) { target = flag(node, errors).value_or(target); }

void read_value(const Node& node, Diagnostics& errors, milliseconds& target) {
    target = read_duration(node, errors).value_or(target);
}

void read_value(const Node& node, Diagnostics& errors, std::string& target) {
    target = node.type->read_text(node, errors).value_or(target);
}

void read_value(const Node& node, Diagnostics& errors, std::vector<std::string>& target) {
    target = text_list(node, errors, node.type->read_text);
}

}  // namespace oncegate::config
