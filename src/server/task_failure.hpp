#pragma once
// Handles the exceptions that end background tasks.

#include <fmt/format.h>

#include <boost/asio/error.hpp>
#include <boost/asio/multiple_exceptions.hpp>
#include <boost/system/system_error.hpp>
#include <cstdlib>
#include <exception>
#include <string_view>

#include "telemetry/logger.hpp"

namespace oncegate::server {

/// An exception handler for async::TaskSet. It logs an error unless the task was cancelled.
struct LogTaskFailure {
    telemetry::Logger& log;
    std::string_view task;  ///< The name of the task in the message. It must outlive the handler.

    void operator()(const std::exception_ptr& error) const {
        try {
            std::rethrow_exception(error);
        } catch (const boost::asio::multiple_exceptions& all) {
            (*this)(all.first_exception());
        } catch (const std::exception& exception) {
            const auto* system = dynamic_cast<const boost::system::system_error*>(&exception);
            if (system != nullptr && system->code() == boost::asio::error::operation_aborted) return;
            log.error(fmt::format("{} aborted by an exception: {}", task, exception.what()));
        }
    }
};

/// The exception handler of a drain. It ends the process with exit code 2, because the drain would never finish.
struct ExitOnDrainFailure {
    telemetry::Logger& log;

    void operator()(const std::exception_ptr& error) const {
        LogTaskFailure{log, "drain"}(error);
        log.flush();
        std::_Exit(2);
    }
};

}  // namespace oncegate::server
