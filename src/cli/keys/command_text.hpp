#pragma once
// Formats the commands that `oncegate keys` suggests.

#include <boost/json/array.hpp>
#include <string>
#include <string_view>

#include "cli/keys/api.hpp"

namespace oncegate::cli {

/// Returns the command line that has the same effect as `options`.
std::string keys_command(const KeysOptions& options, std::string_view subcommand);

/// Limits `filter` to the period in which `records` were created, so that neither a relative time nor a newer record
/// alters the selection. `records` must not be empty.
void limit_to_period(KeysFilter& filter, const boost::json::array& records);

}  // namespace oncegate::cli
