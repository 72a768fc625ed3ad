#pragma once
// Values as bytes that compare, byte by byte and the shorter first, as the values do: for stores that know nothing but
// bytes. No digit is lost, whatever the length.

#include <optional>
#include <string>
#include <string_view>

namespace oncegate::core {

/// `number` matches the grammar of RFC 8259 §6. Equal numbers have equal bytes, however they are spelled.
std::string ordered_number(std::string_view number);

/// A moment as RFC 3339 writes it, whatever its offset and its fraction of a second; nothing for any other text.
std::optional<std::string> ordered_time(std::string_view text);

}  // namespace oncegate::core
