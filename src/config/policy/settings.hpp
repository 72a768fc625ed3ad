#pragma once
// Describes how each idempotency policy setting is parsed and formatted. The loader and `explain` iterate over these
// descriptions instead of handling each setting separately. Each setting also needs a definition in schema/table.cpp.

#include <functional>
#include <string>
#include <vector>

#include "config/format.hpp"
#include "config/yaml/diagnostics.hpp"
#include "config/yaml/node.hpp"
#include "core/policy/policy.hpp"

namespace oncegate::config {

struct Setting {
    std::string path;  ///< The full name of the setting, such as "in_flight.wait".

    /// Parses the YAML node and stores the value in the policy. If an error is reported, the caller must discard the
    /// policy.
    std::function<void(const Node&, Diagnostics&, core::Policy&)> read;

    /// Formats the setting's value as YAML. If the result is empty, `oncegate explain` omits the setting.
    std::function<std::string(const core::Policy&)> show;
};

/// Each function returns one group of related settings. policy_settings() concatenates the groups.
std::vector<Setting> mode_settings();
std::vector<Setting> key_settings();
std::vector<Setting> identity_settings();
std::vector<Setting> lifecycle_settings();
std::vector<Setting> record_settings();
std::vector<Setting> error_settings();
std::vector<Setting> delivery_settings();

/// Reads `header:NAME`, `query:NAME`, `json:/POINTER` or `form:NAME`. Returns nullopt after reporting an error.
std::optional<core::KeyLocation> key_location(const Node& node, Diagnostics& errors);

/// Formats a value as YAML. Uses the reader's format() if it has one (Duration, Size and Choice do).
std::string format_value(const auto& reader, const auto& value) {
    if constexpr (requires { reader.format(value); }) {
        return reader.format(value);
    } else {
        return yaml_text(value);
    }
}

/// Creates a Setting that parses its YAML value with `reader` and stores the result in one field of core::Policy.
/// `members` are the member pointers that lead to the field, such as `&Policy::replay, &ReplayRule::marker`.
template <auto... members, class Reader>
Setting field(std::string path, Reader reader) {
    const auto read = [reader](const Node& node, Diagnostics& errors, core::Policy& policy) {
        // This fold expression applies each member pointer in turn, as in (policy.*first).*second.
        auto& target = (policy.*....*members);
        if (auto value = reader(node, errors)) target = std::move(*value);
    };
    const auto show = [reader](const core::Policy& policy) { return format_value(reader, (policy.*....*members)); };
    return {std::move(path), read, show};
}

/// Returns a copy of `setting` that `oncegate explain` shows only if `applies(policy)` is true.
inline Setting shown_if(bool (*applies)(const core::Policy&), Setting setting) {
    setting.show = [applies, show = setting.show](const core::Policy& p) { return applies(p) ? show(p) : ""; };
    return setting;
}

}  // namespace oncegate::config
