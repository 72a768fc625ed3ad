#pragma once
// Finds the configuration changes after which a retry no longer finds the record of its original request.

#include <string>
#include <string_view>
#include <vector>

#include "config/config.hpp"

namespace oncegate::config {

/// Returns the name of a setting that prevents `next` from finding the records that `previous` wrote, or an empty view
/// if there is none. Both routes must have a policy. The `match` blocks are not compared.
std::string_view identity_difference(const Route& previous, const Route& next);

struct IdentityChange {
    const Route* route = nullptr;  ///< The affected route of the previous configuration.
    std::string reason;            ///< An explanation for the operator, with an example request.
};

/// Returns one entry for each route of `previous` that deduplicates a request for which `next` derives another record
/// ID or has no policy. Omits the routes that `next` adds to `store.abandon_keys`.
std::vector<IdentityChange> find_identity_changes(const Config& previous, const Config& next);

}  // namespace oncegate::config
