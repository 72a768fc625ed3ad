#pragma once
// Loads a route's `signature` block and checks how the route authenticates webhook senders. The loader checks that the
// secret file is readable but does not parse it.

#include <string>
#include <vector>

#include "config/config.hpp"
#include "config/policy/layer.hpp"

namespace oncegate::config {

void load_signature(const Node& node, Route& route, Diagnostics& errors);

/// Applies the policy defaults that depend on how `route` authenticates senders. Explicit settings are not changed.
void apply_sender_defaults(const Route& route, ResolvedPolicy& resolved);

/// Reports the `key` settings that the route's signature does not support.
void check_event_id(const Route& route, const ResolvedPolicy& resolved, Diagnostics& errors);

/// Appends a warning to `messages` for each setting of `route` that lets an attacker forge or repeat an event.
void warn_about_senders(const Server& server, const Route& route, std::vector<std::string>& messages);

}  // namespace oncegate::config
