#pragma once
// Integers in byte strings, with the most significant byte first.

#include <array>
#include <bit>
#include <boost/endian/conversion.hpp>
#include <concepts>
#include <string>
#include <string_view>

namespace oncegate::base {

/// Appends the `sizeof(Integer)` bytes of `value` to `out`.
template <std::integral Integer>
void append_big_endian(std::string& out, Integer value) {
    const auto bytes = std::bit_cast<std::array<char, sizeof value>>(boost::endian::native_to_big(value));
    out.append(bytes.data(), bytes.size());
}

/// Returns the integer in the first `sizeof(Integer)` bytes, or 0 if `bytes` is shorter.
template <std::integral Integer>
Integer read_big_endian(std::string_view bytes) {
    if (bytes.size() < sizeof(Integer)) return 0;
    return boost::endian::endian_load<Integer, sizeof(Integer), boost::endian::order::big>(
        reinterpret_cast<const unsigned char*>(bytes.data()));
}

}  // namespace oncegate::base
