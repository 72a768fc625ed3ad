#pragma once
// Appends JSON text directly to a string, which is cheaper than building and serialising a JSON document. Log lines and
// trace spans use it, because they are produced for every request.

#include <string>
#include <string_view>

namespace oncegate::base {

/// Appends `text` as a JSON string. Non-ASCII bytes are escaped as Latin-1 code points, so the output is valid JSON
/// even if a request contains invalid UTF-8.
void append_quoted(std::string& out, std::string_view text);

}  // namespace oncegate::base
