#pragma once
// Where a configuration file has its admin listener, for those who ask a running program something.

#include <optional>
#include <string>

#include "config/yaml/environment.hpp"

namespace oncegate::config {

/// `admin.bind` of the file, or its default, whatever else is wrong with the file: it may have been changed since the
/// program took it, and a mistake in it must not make the program look ill. Nothing when it is no readable YAML.
std::optional<std::string> admin_bind_of(const std::string& path, const Environment& environment);

}  // namespace oncegate::config
