#pragma once
// Loads the `store` section. The database URL gets only basic checks here; it is fully parsed when the store connects.

#include "config/config.hpp"
#include "config/yaml/diagnostics.hpp"

namespace oncegate::config {

void load_store(const Node& node, Store& store, Diagnostics& errors);

}  // namespace oncegate::config
