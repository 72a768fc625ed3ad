#pragma once
// Integer encoding for the stored formats.

#include <array>
#include <bit>
#include <boost/endian/conversion.hpp>
#include <concepts>
#include <cstdint>
#include <string>

namespace oncegate::store {

/// Appends the `sizeof(Integer)` bytes of `value` to `out`, most significant byte first.
template <std::integral Integer>
void append_big_endian(std::string& out, Integer value) {
    const auto bytes = std::bit_cast<std::array<char, sizeof value>>(boost::endian::native_to_big(value));
    out.append(bytes.data(), bytes.size());
}

}  // namespace oncegate::store
