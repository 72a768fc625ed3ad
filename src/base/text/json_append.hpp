#pragma once
// How values are written into log lines and spans, which are made for every request: appended to one text, without a
// document in between.

#include <cstdint>
#include <string>
#include <string_view>

namespace oncegate::base {

/// As a JSON string. Request bytes need not be UTF-8, and the text must be valid JSON all the same: bytes from 0x80 on
/// are written as if Latin-1.
void append_quoted(std::string& out, std::string_view text);

void append_digits(std::string& out, std::uint64_t value);

}  // namespace oncegate::base
