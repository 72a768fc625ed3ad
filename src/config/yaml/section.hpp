#pragma once
// Reads a YAML mapping whose keys are defined in schema/table.cpp. The caller looks up the keys and then calls
// finish(), which reports undefined keys and suggests the closest valid name.

#include <string>
#include <string_view>
#include <vector>

#include "config/yaml/diagnostics.hpp"
#include "config/yaml/node.hpp"

namespace oncegate::config {

class Section {
 public:
    /// `node` must have a type. If it is not a mapping, reports an error that includes `example` and treats all keys as
    /// absent.
    Section(const Node& node, Diagnostics& errors, std::string_view example = {});

    /// Returns the value of `key`, which must be defined, or null if it is absent or blank. Reports a missing required
    /// key, and a blank value unless the definition allows it. A blank value that means an empty string is returned.
    const Node* find(std::string_view key);

    /// Reads `key` into `target` if it is present. See readers.hpp for the available readers.
    template <class T, class Reader>
    void read(std::string_view key, T& target, const Reader& reader) {
        const Node* node = find(key);
        if (node == nullptr) return;
        // NOLINTNEXTLINE(bugprone-optional-value-conversion): T can itself be an optional.
        if (auto value = reader(*node, errors_)) target = static_cast<T>(std::move(*value));
    }

    /// Reports every key that is not defined.
    void finish();

 private:
    const Node& node_;
    Diagnostics& errors_;
};

/// Reports `entry` of `mapping` as unknown, with a suggestion from `known`.
void report_unknown_key(const Node& mapping, const Node::Entry& entry, const std::vector<std::string>& known,
                        Diagnostics& errors);

}  // namespace oncegate::config
