// The settings of earlier versions that no longer exist.

#include "base/text/ascii.hpp"
#include "config/load/sections.hpp"
#include "config/units.hpp"

namespace oncegate::config {

namespace {

struct RemovedSetting {
    std::string_view path;         ///< The end of the setting's path.
    std::string_view fixed_value;  ///< The value that still describes the behavior, or empty if none does.
    std::string_view replacement;
};

constexpr RemovedSetting removed_settings[] = {
    {".expose_token", "false", "use receipts: true; see deploy/docs/how-to/receipts.md and steps.md"},
    {".key.content_paths", "", "make clients send a key, or set key.from to an ID in the body"},
    {".key.content_window", "10s", "the report of repeated writes has fixed windows"},
};

bool has_value(const Node& node, std::string_view text) {
    if (node.kind == Node::Kind::blank) return text.empty();
    const auto duration = parse_duration(node.text);
    const auto fixed = parse_duration(text);
    return node.kind == Node::Kind::scalar &&
           (duration && fixed ? *duration == *fixed : base::iequals(node.text, text));
}

/// Returns true if `entry` of `parent` is a removed setting, which it then reports.
bool report_if_removed(const Node& parent, const Node::Entry& entry, Diagnostics& errors,
                       std::vector<std::string>& warnings) {
    if (parent.type == nullptr || entry.value.type != nullptr) return false;
    const auto& path = entry.value.path;
    const auto* removed =
        std::ranges::find_if(removed_settings, [&](const auto& each) { return path.ends_with(each.path); });
    if (removed == std::end(removed_settings)) return false;
    const Node& value = entry.value.items.size() == 1 ? entry.value.items.front() : entry.value;
    const auto message = fmt::format("{}: was removed in version 1.0; {}", path, removed->replacement);
    if (has_value(value, removed->fixed_value)) {
        warnings.push_back(message);
    } else {
        errors.add(entry.location, message);
    }
    return true;
}

/// Returns true if `entry` of `parent` is `upstreams.NAME.throttle`. Both values still load, and `true` adds a warning.
bool report_if_throttle(const Node& parent, const Node::Entry& entry, Diagnostics& errors,
                        std::vector<std::string>& warnings) {
    if (entry.key != "throttle" || entry.value.type != nullptr) return false;
    const bool is_upstream = parent.type == &configuration_type().find("upstreams")->type;
    if (!is_upstream) return false;
    bool is_enabled = false;
    if (entry.value.kind != Node::Kind::blank) read_value(entry.value, errors, is_enabled);
    if (is_enabled) {
        warnings.push_back(fmt::format(
            "{}: was removed and has no effect; size a pool for writes instead; see deploy/docs/how-to/production.md",
            entry.value.path));
    }
    return true;
}

}  // namespace

void take_removed_settings(Node& node, Diagnostics& errors, std::vector<std::string>& warnings) {
    std::erase_if(node.entries, [&](const auto& entry) {
        return report_if_removed(node, entry, errors, warnings) || report_if_throttle(node, entry, errors, warnings);
    });
    for (auto& item : node.items) take_removed_settings(item, errors, warnings);
    for (auto& entry : node.entries) take_removed_settings(entry.value, errors, warnings);
}

}  // namespace oncegate::config
