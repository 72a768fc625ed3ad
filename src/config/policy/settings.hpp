#pragma once
// The tables of the idempotency policy's settings.

#include <functional>
#include <string>
#include <vector>

#include "config/schema/setting.hpp"
#include "core/policy/policy.hpp"

namespace oncegate::config {

/// The keys of a named policy or an `idempotency` block.
extern const Table<core::Policy> policy_table;

/// A setting that a policy inherits or overrides as a whole: a row of `policy_table` or of a group such as `key`.
struct PolicySetting {
    std::string path;  ///< The full name of the setting, such as "in_flight.wait".
    /// Parses the YAML node and stores the value in the policy. If an error is reported, the caller must discard the
    /// policy.
    std::function<void(const Node&, Diagnostics&, core::Policy&)> read;
    /// Formats the setting's value as YAML. If the result is empty, `oncegate explain` omits the setting.
    std::function<std::string(const core::Policy&)> show;
};

/// Returns every setting except `preset` and `policy`, in the order in which `explain` prints them.
const std::vector<PolicySetting>& policy_settings();

// The settings that identify a request, which are defined in identity.cpp.

extern const Table<core::KeyRule> key_table;
extern const Table<core::CredentialRule> credential_table;
extern const Table<core::FingerprintRule> fingerprint_table;
std::vector<std::string> scope_keywords();
std::optional<std::vector<core::ScopePart>> read_scope(const Node& node, Diagnostics& errors);
/// Reads `header:NAME`, `query:NAME`, `json:/POINTER`, `form:NAME` or, if the type of the node has it,
/// `signed_content`.
std::optional<core::KeyLocation> key_location(const Node& node, Diagnostics& errors);

}  // namespace oncegate::config
