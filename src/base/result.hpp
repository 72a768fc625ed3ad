#pragma once
// Error handling. An operation that can fail returns a Result; include this header instead of Boost's. A broken
// precondition aborts the process, also in release builds. That is safe because the database records which idempotency
// keys are in use, whereas continuing with corrupt state could execute a request twice.

#include <boost/system/result.hpp>
#include <source_location>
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

namespace base {

/// Prints `reason` and the caller's location to standard error, and aborts the process.
[[noreturn]] void fatal_error(const char* reason, std::source_location location = std::source_location::current());

/// Calls fatal_error() unless `condition` is true. Never use this function to validate input.
inline void require(bool condition, const char* reason,
                    std::source_location location = std::source_location::current()) {
    if (!condition) fatal_error(reason, location);
}

}  // namespace base

}  // namespace oncegate
