#pragma once
// The names of enumerators in the configuration, the store, the admin API, metrics and logs.
//
// Define such an enumeration with BOOST_DEFINE_FIXED_ENUM_CLASS, so that no enumerator can lack a name. The name is the
// identifier, unless a function `spelling(value, identifier)` beside the enumeration returns another. Renaming an
// enumerator therefore changes an interface, and tests/cli/enum_names_test.cpp lists every name.

#include <algorithm>
#include <array>
#include <boost/describe/enum.hpp>
#include <boost/describe/enumerators.hpp>
#include <cstddef>
#include <optional>
#include <string_view>

namespace oncegate::base {

template <class Enum>
concept NamedEnum = boost::describe::has_describe_enumerators<Enum>::value;

namespace detail {

template <class Enum>
constexpr std::string_view spell(Enum value, std::string_view identifier) {
    if constexpr (requires { spelling(value, identifier); }) return spelling(value, identifier);
    return identifier;
}

template <template <class...> class List, class... Enumerators>
constexpr auto spell_all(List<Enumerators...>) {
    return std::array{spell(Enumerators::value, Enumerators::name)...};
}

}  // namespace detail

/// The names of all enumerators. The index of a name is the value of its enumerator.
template <NamedEnum Enum>
inline constexpr auto enum_names = detail::spell_all(boost::describe::describe_enumerators<Enum>());

template <NamedEnum Enum>
constexpr std::string_view name_of(Enum value) {
    return enum_names<Enum>.at(static_cast<std::size_t>(value));
}

/// Returns the enumerator that has the name `name`, or nullopt if none has.
template <NamedEnum Enum>
constexpr std::optional<Enum> parse_enum(std::string_view name) {
    const auto found = std::ranges::find(enum_names<Enum>, name);
    if (found == enum_names<Enum>.end()) return std::nullopt;
    return static_cast<Enum>(found - enum_names<Enum>.begin());
}

}  // namespace oncegate::base
