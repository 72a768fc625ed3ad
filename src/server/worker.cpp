#include "server/worker.hpp"

#include <fmt/format.h>
#include <sys/resource.h>

#include "server/task_failure.hpp"

namespace oncegate::server {

namespace {

/// Limits for async::Budget, which admits up to 5/4 of each. Both are at least 1.
struct DescriptorLimits {
    std::uint64_t connections = 0;  ///< At most `server.limits.connections`.
    std::uint64_t files = 0;        ///< The number of temporary files.
};

/// Divides `descriptors` open files, so that no client can take those that other work needs.
DescriptorLimits divide_descriptors(std::uint64_t descriptors, const config::Config& config, std::size_t workers) {
    // The fixed numbers cover logs, event loops, lookups, the admin API and the default store connections.
    std::uint64_t reserved =
        64 + config.store.connections + workers * (8 + config.server.listeners.size() + max_refused_connections);
    std::uint64_t pools = 0;
    for (std::size_t i = 0; i < config.upstreams.size(); ++i)
        pools += std::max(config.upstreams[i].max_connections, workers) + proxy::lookup_limit(config, i);
    // Many large pools are rarely full together, and must not leave the clients without descriptors.
    reserved += std::min(pools, descriptors / 2);
    const auto shared = (descriptors - std::min(reserved, descriptors / 8 * 7)) / 5 * 4;
    const auto connections = std::clamp<std::uint64_t>(shared / 8 * 7, 1, config.server.limits.connections);
    return {connections, std::max(shared, connections + 1) - connections};
}

void set_limits(proxy::ProcessContext& process, const config::Config& config, proxy::WorkerIndex worker) {
    using async::Resource;
    auto& budget = process.budget;
    const auto& limits = config.server.limits;
    rlimit open_files{};
    const std::uint64_t descriptors = ::getrlimit(RLIMIT_NOFILE, &open_files) == 0 ? open_files.rlim_cur : UINT64_MAX;
    const auto shares = divide_descriptors(descriptors, config, worker.workers);
    if (worker.index == 0 && shares.connections < limits.connections) {
        const auto message = fmt::format(
            "server.limits.connections is reduced from {} to {} because the process may open only {} "
            "files; raise RLIMIT_NOFILE",
            limits.connections, shares.connections, descriptors);
        // The default size of a pool causes a small reduction on many systems.
        shares.connections < limits.connections / 2 ? process.log.warning(message) : process.log.info(message);
    }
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
      deliveries(engine, process, tasks, config, index) {
    engine.enqueue = std::bind_front(&idempotency::DeliveryScheduler::enqueue, &deliveries);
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
