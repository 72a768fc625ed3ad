#include "server/worker.hpp"

#include <fmt/format.h>

#include "server/descriptors.hpp"
#include "server/task_failure.hpp"

namespace oncegate::server {

namespace {

void set_limits(proxy::ProcessContext& process, const config::Config& config, proxy::WorkerIndex worker) {
    using async::Resource;
    auto& budget = process.budget;
    const auto& limits = config.server.limits;
    const auto descriptors = descriptor_limit();
    const auto shares = divide_descriptors(descriptors, config, worker.workers);
    if (worker.index == 0 && shares.connections < limits.connections)
        process.log.warning(
            fmt::format("server.limits.connections is reduced from {} to {} because the process may open only {} "
                        "files; raise RLIMIT_NOFILE",
                        limits.connections, shares.connections, descriptors));
    process.min_file_bytes = limits.spool / shares.files;
    budget.set_limit(Resource::connections, shares.connections);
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
      deliveries(engine, process, tasks, config, index.workers) {
    engine.deliveries = &deliveries;
    set_limits(process, config->config(), index);
}

void Worker::apply_config(std::shared_ptr<const proxy::ConfigSnapshot> snapshot) {
    auto next = std::make_shared<proxy::WorkerConfig>(
        std::move(snapshot), engine.executor, index, process.metrics.upstream_connections(), process.log, config.get());
    config->retire(next.get());
    config = std::move(next);
    deliveries.apply_config(config);
    set_limits(process, config->config(), index);
}

}  // namespace oncegate::server
