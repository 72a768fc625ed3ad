#pragma once
// Merges policy layers into a route's effective policy and records the origin of each value. In increasing order of
// precedence, the layers are the defaults, the preset, named policies and the route.

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "config/config.hpp"
#include "config/policy/settings.hpp"
#include "config/yaml/diagnostics.hpp"
#include "config/yaml/node.hpp"

namespace oncegate::config {

/// The settings of one named policy or one route's `idempotency` block. Holds pointers into the YAML tree.
struct PolicyLayer {
    struct Assignment {
        const PolicySetting* setting;
        const Node* node;
        bool valid;
    };
    std::string title;           ///< The name of this layer in messages: "policy NAME" or "route NAME".
    const Node* node = nullptr;  ///< The mapping that defines the layer.
    std::string preset;          ///< Empty unless the layer selects a valid preset.
    const Node* preset_node = nullptr;
    const Node* base_node = nullptr;  ///< The `policy: NAME` value that names the inherited policy, or null.
    std::vector<Assignment> assignments;
};

using NamedPolicies = std::vector<std::pair<std::string, PolicyLayer>>;

/// Reads one named policy or one route's `idempotency` block. Each value is validated separately; check_combinations()
/// detects conflicts between values later. `node` must outlive the result.
PolicyLayer read_policy_layer(const Node& node, std::string title, Diagnostics& errors);

/// Reads the top-level `policies` section. `node` must outlive the result.
NamedPolicies read_named_policies(const Node& node, Diagnostics& errors);

struct ResolvedPolicy {
    core::Policy policy;
    bool has_webhook_signature = false;  ///< The route verifies a named `signature` scheme.
    /// The final value of each setting and where it was defined. The first entry is the `preset` setting.
    std::vector<PolicyValue> values;
    /// The YAML node of each setting that the file sets explicitly, indexed by a name such as "in_flight.wait".
    std::map<std::string, const Node*> nodes;
    const Node* block = nullptr;  ///< The route's `idempotency` block.

    /// Returns the YAML node at which to report an error about the setting `path`. If `path` is not set explicitly,
    /// returns the node of the setting `fallback`, or `block` if neither is set.
    const Node& node_for(const std::string& path, const std::string& fallback = {}) const;
    bool is_explicit(const std::string& path) const { return nodes.contains(path); }
};

/// Returns the route's effective policy. Reports an error and returns nullopt if a base policy is unknown or the
/// inheritance is circular. `adjust` applies the defaults that depend on the rest of the route.
std::optional<ResolvedPolicy> resolve_policy(const PolicyLayer& route, const NamedPolicies& named,
                                             const std::function<void(ResolvedPolicy&)>& adjust, Diagnostics& errors);

void check_combinations(const ResolvedPolicy& resolved, Diagnostics& errors);

}  // namespace oncegate::config
