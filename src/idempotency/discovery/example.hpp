#pragma once
// The example request at the start of the policy page.

#include <string>
#include <string_view>

#include "config/config.hpp"

namespace oncegate::idempotency {

/// Returns a curl command with a valid key for the first route that allows one, or an empty string if no route does.
/// Routes without `match.headers` are preferred. `scheme` and `authority` are those of the request for the page. The
/// key is derived from `random`, which must be 32 hexadecimal digits. Credentials and the values of `match.headers`
/// appear as placeholders in capital letters. All arguments are quoted for a POSIX shell.
std::string example_command(const config::Config& config, std::string_view scheme, std::string_view authority,
                            std::string_view random);

}  // namespace oncegate::idempotency
