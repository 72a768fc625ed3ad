#pragma once
// Byte arrays with distinct types, so that the compiler rejects one kind of ID or digest in place of another.

#include <array>
#include <concepts>
#include <cstddef>
#include <cstdint>
#include <initializer_list>

namespace oncegate::base {

/// An array of `count` bytes that cannot be compared with, or implicitly converted to, one with another `Tag`. It has
/// the size and the cost of the plain array. Code that handles any kind, such as an encoder, accepts `Bytes`.
template <class Tag, std::size_t count>
struct TaggedBytes : std::array<std::uint8_t, count> {
    using Bytes = std::array<std::uint8_t, count>;

    TaggedBytes() = default;
    constexpr explicit TaggedBytes(const Bytes& bytes) : Bytes(bytes) {}
    /// Sets the first bytes. The others are zero.
    constexpr TaggedBytes(std::initializer_list<std::uint8_t> bytes) : Bytes{} {
        for (std::size_t index = 0; const auto byte : bytes) this->at(index++) = byte;
    }
};

// Without these declarations, the operators of std::array would accept any two tags.
template <class Tag, class Other, std::size_t count>
    requires(!std::same_as<Tag, Other>)
bool operator==(const TaggedBytes<Tag, count>&, const TaggedBytes<Other, count>&) = delete;
template <class Tag, class Other, std::size_t count>
    requires(!std::same_as<Tag, Other>)
bool operator<=>(const TaggedBytes<Tag, count>&, const TaggedBytes<Other, count>&) = delete;

}  // namespace oncegate::base
