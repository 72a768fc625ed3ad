// Replaces the production code that opens the store, connects to the upstream, starts threads and writes the logs. The
// linker prefers these definitions to those in the libraries, so the production code needs no hooks.

#include "async/work_queue.hpp"
#include "simulation/world.hpp"
#include "store/backend.hpp"
#include "telemetry/async_writer.hpp"
#include "upstream/connector.hpp"

namespace oncegate::store {

std::unique_ptr<Database> open_simulated_database(const DatabaseOptions&) __asm__(
    "__wrap__ZN8oncegate5store13open_databaseERKNS0_15DatabaseOptionsE");
std::unique_ptr<Database> open_simulated_database(const DatabaseOptions&) {
    return simulation::connect_to_store(simulation::Instance::running());
}

}  // namespace oncegate::store

namespace oncegate::async {

namespace {

Task<bool> run_job(std::function<void()> job) {
    job();
    co_return true;
}

}  // namespace

/// A second thread would make the trace depend on real time.
Task<bool> run_on_event_loop(WorkQueue*, std::function<void()>, std::chrono::milliseconds, ClientId, Event*) __asm__(
    "__wrap__ZN8oncegate5async9WorkQueue3runESt8functionIFvvEENSt6chrono8durationIlSt5ratioILl1ELl1000EEEENS0_"
    "8ClientIdEPNS0_5EventE");
Task<bool> run_on_event_loop(WorkQueue*, std::function<void()> job, std::chrono::milliseconds, ClientId, Event*) {
    return run_job(std::move(job));  // GCC cannot compile a coroutine that has an assembler name.
}

}  // namespace oncegate::async

namespace oncegate::upstream {

bool ConnectError::is_local() const { return false; }

std::string ConnectError::text() const { return cause.message(); }

Connector::Connector(Executor executor, ConnectorOptions) : executor_(executor), resolver_(executor, {}, {}) {}

Task<Connector::ConnectResult> Connector::connect(const base::Endpoint&, std::chrono::milliseconds timeout,
                                                  base::Protocol, std::string) {
    auto& server = simulation::world().upstream;
    const auto delay = server.connect_time();
    Timer timer(executor_, std::min<simulation::Time>(delay, timeout));
    co_await timer.async_wait(use_task);
    if (delay > timeout) co_return ConnectError{ConnectError::Kind::timed_out, asio::error::timed_out};
    auto* link = server.accept(simulation::Instance::running());
    if (link == nullptr) co_return ConnectError{ConnectError::Kind::refused, asio::error::connection_refused};
    co_return link->open(executor_);
}

}  // namespace oncegate::upstream

namespace oncegate::telemetry {

LogSink::LogSink(int descriptor) : descriptor_(descriptor), chunk_max_(0) {}

AsyncWriter::AsyncWriter(LogSink) {}

AsyncWriter::~AsyncWriter() = default;

void AsyncWriter::write(std::string_view line, Priority) {
    const auto& name = simulation::Instance::running().name;
    const auto message = line.substr(0, line.size() - 1).substr(line.find(' ') + 1);  // The time is omitted.
    simulation::note(simulation::log_output, "{} logs: {}", name, message);
    simulation::expect(!message.starts_with("error "), simulation::all_keys, "{} logged: {}", name, message);
}

void AsyncWriter::flush() {}

}  // namespace oncegate::telemetry
