#pragma once
// Integer encoding for the stored formats.

#include <concepts>
#include <cstdint>
#include <string>

namespace oncegate::store {

/// Appends the `sizeof(Integer)` bytes of `value` to `out`, most significant byte first.
template <std::integral Integer>
void append_big_endian(std::string& out, Integer value) {
    for (int shift = static_cast<int>(sizeof(Integer) - 1) * 8; shift >= 0; shift -= 8)
        out.push_back(static_cast<char>(static_cast<std::uint8_t>(value >> shift)));
}

}  // namespace oncegate::store
