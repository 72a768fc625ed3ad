#pragma once
// Loads the `store` section. The backend parses the connection string in full when it connects.

#include "config/config.hpp"
#include "config/yaml/diagnostics.hpp"

namespace oncegate::config {

void load_store(const Node& node, Store& store, Diagnostics& errors);

}  // namespace oncegate::config
