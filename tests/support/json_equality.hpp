#pragma once
// An independent JSON comparison based on Boost.JSON, used as a reference by the property tests and the fuzzer.

#include <algorithm>
#include <boost/json/value.hpp>

namespace oncegate::test {

/// Compares two values recursively. Numbers are compared as doubles, so distinct decimals may compare equal.
inline bool roughly_equal(const boost::json::value& a, const boost::json::value& b) {
    if (a.is_number() && b.is_number()) return a.to_number<double>() == b.to_number<double>();
    if (a.kind() != b.kind()) return false;
    if (const auto* array = a.if_array()) {
        return std::equal(array->begin(), array->end(), b.get_array().begin(), b.get_array().end(), roughly_equal);
    }
    if (const auto* object = a.if_object()) {
        const auto& other = b.get_object();
        return object->size() == other.size() && std::all_of(object->begin(), object->end(), [&](const auto& member) {
                   const auto* found = other.if_contains(member.key());
                   return found != nullptr && roughly_equal(member.value(), *found);
               });
    }
    return a == b;
}

}  // namespace oncegate::test
