#pragma once
// Expands `${NAME}` and `${NAME:-default}` in configuration values. Only process_environment() accesses the real
// environment, so tests can supply their own variables.

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "base/result.hpp"

namespace oncegate::config {

/// Returns the value of an environment variable, or nullopt if it is not set.
using Environment = std::function<std::optional<std::string>(const std::string& name)>;
Environment process_environment();

/// What `${NAME:-default}` does if the variable is set but empty and the default is not empty.
enum class EmptyVariable : std::uint8_t { selects_default, rejected };

/// Returns `text` with all variable references expanded. `$${` produces a literal `${`, and any other `$` is unchanged.
/// As in a shell, the default applies if the variable is unset or empty. A default may be empty and is not expanded.
/// Fails if a reference is malformed, a variable without a default is unset or empty, or `empty` rejects a variable.
Result<std::string, Error> substitute(std::string_view text, const Environment& environment,
                                      EmptyVariable empty = EmptyVariable::selects_default);

}  // namespace oncegate::config
