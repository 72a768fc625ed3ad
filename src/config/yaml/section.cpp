#include "config/yaml/section.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>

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
    if (node.kind == Node::Kind::mapping) return;
    const auto* message = node.kind == Node::Kind::blank ? "has no value; expected a mapping" : "expected a mapping";
    errors.add(node, "{}{}{}", message, example.empty() ? "" : ", such as ", example);
}

const Node* Section::find(std::string_view key) {
    if (std::ranges::find(known_, key) == known_.end()) known_.emplace_back(key);
    errors_.register_key(node_, key);
    return node_.find(key);
}

const Node* Section::nullable(std::string_view key) {
    const Node* value = find(key);
    return value == nullptr || value->kind == Node::Kind::blank ? nullptr : value;
}

const Node* Section::optional(std::string_view key) {
    const Node* value = nullable(key);
    if (value != nullptr) return value;
    if (const Node* blank = node_.find(key)) errors_.add(*blank, "has no value; set a value or remove the key");
    return nullptr;
}

const Node* Section::required(std::string_view key) {
    const Node* value = optional(key);
    if (node_.kind == Node::Kind::mapping && node_.find(key) == nullptr) {
        errors_.add(node_, "missing required key '{}'", key);
    }
    return value;
}

void Section::finish() {
    for (const auto& entry : node_.entries) {
        if (std::ranges::find(known_, entry.key) != known_.end()) continue;
        auto hint = name_hint(entry.key, known_);
        const auto indentation = indentation_hint(entry.key, node_.path);
        if (!indentation.empty() && !hint.starts_with("; did you mean")) hint = indentation;
        errors_.add(entry.location, "unknown key '{}'{}{}{}", entry.key, node_.path.empty() ? "" : " in ", node_.path,
                    hint);
    }
}

}  // namespace oncegate::config
