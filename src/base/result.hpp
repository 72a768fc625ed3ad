#pragma once
// The return type of every operation that can fail. Include this instead of the Boost header.

#include <boost/system/result.hpp>
#include <stdexcept>
#include <string>

namespace boost {

/// Throws std::logic_error when a caller reads the value of a result that holds an error.
///
/// Boost 1.91 requires this hook for `operator*`; earlier versions call it only from `value()`. It is declared in
/// namespace boost so that argument-dependent lookup finds it through `source_location`, even when the error is a
/// std::string. Boost's non-template overloads, such as the one for error_code, take precedence.
template <class Error>
[[noreturn]] void throw_exception_from_error(const Error& /*error*/, const source_location& location) {
    throw std::logic_error("read the value of a failed result at " + location.to_string());
}

}  // namespace boost

namespace oncegate {

/// Holds a value of type T (which may be void) or an error of type E.
template <class T, class E = boost::system::error_code>
using Result = boost::system::result<T, E>;

/// A human-readable error, for cases where the caller only displays or logs it.
struct Error {
    std::string message;

    friend bool operator==(const Error&, const Error&) = default;
};

}  // namespace oncegate
