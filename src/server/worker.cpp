#include "server/worker.hpp"

#include "server/task_failure.hpp"

namespace oncegate::server {

namespace {

void set_limits(async::Budget& budget, const config::Limits& limits) {
    using async::Resource;
    budget.set_limit(Resource::connections, limits.connections);
    budget.set_limit(Resource::requests, limits.in_flight);
    budget.set_limit(Resource::files, limits.spool);
    // The rest is for the program itself, the allocator's free pages, and the excess that the budget permits.
    if (limits.memory > 0) budget.set_limit(Resource::memory, limits.memory / 4 * 3);
}

}  // namespace

Worker::Worker(Executor executor, proxy::ProcessContext& process_context, idempotency::SharedState& shared,
               std::shared_ptr<const proxy::ConfigSnapshot> snapshot, std::unique_ptr<store::Store> worker_store,
               proxy::WorkerIndex worker_index)
    : process(process_context),
      index(worker_index),
      overload(executor, process.budget),
      store(std::move(worker_store)),
      config(std::make_shared<proxy::WorkerConfig>(std::move(snapshot), executor, index,
                                                   process.metrics.upstream_connections(), process.log, nullptr)),
      tasks(executor, LogTaskFailure{process.log, "task"}),
      engine{executor, *store, shared, draining, tasks, {executor, *store, tasks}, {*store, tasks, process, draining}},
      deliveries(engine, process, tasks, config) {
    engine.deliveries = &deliveries;
    set_limits(process.budget, config->config().server.limits);
}

void Worker::apply_config(std::shared_ptr<const proxy::ConfigSnapshot> snapshot) {
    auto next = std::make_shared<proxy::WorkerConfig>(
        std::move(snapshot), engine.executor, index, process.metrics.upstream_connections(), process.log, config.get());
    config->retire(next.get());
    config = std::move(next);
    deliveries.apply_config(config);
    set_limits(process.budget, config->config().server.limits);
}

}  // namespace oncegate::server
