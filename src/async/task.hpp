#pragma once
// Aliases for the Asio types that all asynchronous code uses. The aliases use the concrete executor type of io_context
// for speed: Asio's default, type-erased executor is copied and queried several times in every operation.

#include <utility>  // Boost 1.81's awaitable.hpp uses <utility> without including it.

#include <boost/asio/as_tuple.hpp>
#include <boost/asio/awaitable.hpp>
#include <boost/asio/basic_waitable_timer.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <chrono>

#include "base/clock.hpp"

namespace oncegate {

namespace asio = boost::asio;
using boost::system::error_code;

using Executor = asio::io_context::executor_type;
using Timer = asio::basic_waitable_timer<base::SteadyClock, asio::wait_traits<base::SteadyClock>, Executor>;

/// A coroutine that starts when it is awaited and always runs on one event loop.
template <class T>
using Task = asio::awaitable<T, Executor>;

/// The completion token that makes an Asio operation awaitable. Errors are thrown.
inline constexpr asio::use_awaitable_t<Executor> use_task;
/// Like use_task, but the operation returns a tuple whose first element is the error code.
inline constexpr auto as_result = asio::as_tuple(use_task);

}  // namespace oncegate
