#pragma once
// Names the mistakes of a configuration that was copied from a web page or saved by an unusual editor. The parser's own
// errors describe only their consequences.

#include <string_view>

#include "config/yaml/diagnostics.hpp"

namespace oncegate::config {

/// Reports a line that ends with only CR, or a Markdown code fence, and returns false in that case.
bool check_lines(std::string_view yaml, Diagnostics& errors);

/// Adds an error for each unusual space, such as a no-break space, that can have caused one of `errors`. Such a
/// character is valid in a value or a comment, so it is no error by itself.
void explain_unusual_spaces(std::string_view yaml, Diagnostics& errors);

}  // namespace oncegate::config
