#pragma once
// A policy as it was written in one place, and how such layers become one policy: default < preset < named policy <
// route. Each value remembers the layer it came from.

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "config/config.hpp"
#include "config/policy/settings.hpp"
#include "config/yaml/diagnostics.hpp"
#include "config/yaml/node.hpp"

namespace oncegate::config {

/// Returns every policy setting, in the order in which `explain` prints them.
const std::vector<Setting>& policy_settings();

/// What one mapping writes. Points into the tree it was read from.
struct PolicyLayer {
    struct Assignment {
        const Setting* setting;
        const Node* node;
        bool valid;
    };
    std::string title;           ///< "policy money", "route create-payment"
    const Node* node = nullptr;  ///< the whole mapping
    std::optional<std::string> preset;
    const Node* preset_node = nullptr;
    const Node* base_node = nullptr;  ///< of `policy: NAME`
    std::vector<Assignment> assignments;
};

using NamedPolicies = std::vector<std::pair<std::string, PolicyLayer>>;

/// Checks every value on its own. `node` must outlive the layer.
PolicyLayer read_policy_layer(const Node& node, std::string title, Diagnostics& errors);

/// The top-level `policies:`.
NamedPolicies read_named_policies(const Node& node, Diagnostics& errors);

struct ResolvedPolicy {
    core::Policy policy;
    std::vector<PolicyValue> values;           ///< every value with its origin, `preset` first
    std::map<std::string, const Node*> nodes;  ///< of the values that were written, by path
    const Node* block = nullptr;               ///< the route's whole idempotency block

    /// Returns the node that sets `path`, or else the one that sets `fallback`, or else the block.
    const Node& node_for(const std::string& path, const std::string& fallback = {}) const;
    bool is_explicit(const std::string& path) const { return nodes.contains(path); }
};

/// Nothing when a base is missing or goes round in circles, which is reported.
std::optional<ResolvedPolicy> resolve_policy(const PolicyLayer& route, const NamedPolicies& named, Diagnostics& errors);

}  // namespace oncegate::config
