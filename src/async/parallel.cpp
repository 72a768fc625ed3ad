#include "async/parallel.hpp"

#include <array>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/deferred.hpp>
#include <boost/asio/experimental/parallel_group.hpp>
#include <boost/asio/this_coro.hpp>
#include <exception>

namespace oncegate::async {

namespace {

/// Returns true if `error` is the exception with which a cancelled task ends.
bool is_cancellation(const std::exception_ptr& error) {
    try {
        std::rethrow_exception(error);
    } catch (const boost::system::system_error& exception) {
        return exception.code() == asio::error::operation_aborted;
    } catch (...) {
        return false;
    }
}

enum class Until : std::uint8_t { first_end, first_exception };

/// Runs both tasks, and returns the index of the first one that ended without an exception.
Task<std::size_t> run_pair(Task<void> first, Task<void> second, Until until) {
    const auto executor = co_await asio::this_coro::executor;
    const auto cancel_other = [until](const std::exception_ptr& error) {
        return error || until == Until::first_end ? asio::cancellation_type::all : asio::cancellation_type::none;
    };
    auto group = asio::experimental::make_parallel_group(asio::co_spawn(executor, std::move(first), asio::deferred),
                                                         asio::co_spawn(executor, std::move(second), asio::deferred));
    const auto ended = co_await group.async_wait(cancel_other, use_task);
    const auto cancellation = co_await asio::this_coro::cancellation_state;
    const auto order = std::get<0>(ended);
    const std::array errors{std::get<1>(ended), std::get<2>(ended)};
    const auto& earlier = errors.at(order[0]);
    const auto& later = errors.at(order[1]);
    // Unless the caller was cancelled, nothing has cancelled the task that ended first.
    const bool is_cancelled = cancellation.cancelled() != asio::cancellation_type::none;
    if (earlier && !(is_cancelled && is_cancellation(earlier))) std::rethrow_exception(earlier);
    const bool needs_both = until == Until::first_exception;
    if (later && (earlier || needs_both || !is_cancellation(later))) std::rethrow_exception(later);
    if (earlier && needs_both) std::rethrow_exception(earlier);
    co_return earlier ? order[1] : order[0];
}

}  // namespace

Task<std::size_t> first_of(Task<void> first, Task<void> second) {
    return run_pair(std::move(first), std::move(second), Until::first_end);
}

Task<void> both_of(Task<void> first, Task<void> second) {
    co_await run_pair(std::move(first), std::move(second), Until::first_exception);
}

}  // namespace oncegate::async
