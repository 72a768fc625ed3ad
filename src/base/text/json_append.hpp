#pragma once
// Appends JSON values directly to a string, which is cheaper than building and serialising a JSON document. These
// functions are used for log lines and trace spans, which are produced for every request.

#include <cstdint>
#include <string>
#include <string_view>

namespace oncegate::base {

/// Appends `text` as a JSON string. Non-ASCII bytes are escaped as Latin-1 code points, so the output is valid JSON
/// even if a request contains invalid UTF-8.
void append_quoted(std::string& out, std::string_view text);

/// Appends `value` in decimal.
void append_digits(std::string& out, std::uint64_t value);

}  // namespace oncegate::base
