#include "server/worker.hpp"

#include <fmt/format.h>

namespace oncegate::server {

namespace {

void log_task_failure(proxy::ProcessContext& process, const std::exception_ptr& error) {
    try {
        std::rethrow_exception(error);
    } catch (const std::exception& exception) {
        // Exceptions are expected during a drain, which cancels the remaining tasks.
        const auto message = fmt::format("task aborted by an exception: {}", exception.what());
        process.draining ? process.log.debug(message) : process.log.error(message);
    }
}

}  // namespace

Worker::Worker(Executor executor, proxy::ProcessContext& process_context, idempotency::SharedState& shared,
               std::shared_ptr<const proxy::ConfigSnapshot> snapshot, std::unique_ptr<store::Store> worker_store,
               proxy::WorkerIndex worker_index)
    : process(process_context),
      index(worker_index),
      store(std::move(worker_store)),
      config(std::make_shared<proxy::WorkerConfig>(std::move(snapshot), executor, index,
                                                   process.metrics.upstream_connections(), nullptr)),
      tasks(executor, [this](const std::exception_ptr& error) { log_task_failure(process, error); }),
      engine{executor, *store, shared, draining, tasks, {executor, *store, tasks}, {*store, tasks, process, draining}},
      deliveries(engine, process, tasks, config) {
    engine.deliveries = &deliveries;
}

void Worker::apply_config(std::shared_ptr<const proxy::ConfigSnapshot> snapshot) {
    auto next = std::make_shared<proxy::WorkerConfig>(std::move(snapshot), engine.executor, index,
                                                      process.metrics.upstream_connections(), config.get());
    config->retire(next.get());
    config = std::move(next);
    deliveries.apply_config(config);
}

}  // namespace oncegate::server
