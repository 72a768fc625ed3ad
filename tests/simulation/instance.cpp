#include "simulation/instance.hpp"

#include <boost/asio/post.hpp>

#include "admin/overview.hpp"
#include "admin/server.hpp"
#include "config/load/load.hpp"
#include "server/store_supervisor.hpp"
#include "server/task_failure.hpp"
#include "simulation/world.hpp"

namespace oncegate::simulation {

namespace {

config::Config load_configuration(const Instance& instance) {
    const auto text = world().scenario.configuration();
    note(log_output, "{} loads this configuration:\n{}", instance.name, text);
    auto loaded = config::load_text(text, "simulation.yaml", [](const std::string&) { return std::nullopt; });
    if (!loaded.config) fail_run(all_keys, "invalid configuration: " + loaded.errors.front().message);
    return std::move(*loaded.config);
}

}  // namespace

/// The parts of server::Server that need no listener, signal or second thread. The admin API shares the worker's loop.
struct Instance::Process final : admin::Status {
    explicit Process(config::Config loaded)
        : access_log(loaded.log),
          log(loaded.log),
          snapshot(proxy::ConfigSnapshot::make(std::move(loaded), metrics, log, nullptr).value()) {
        thread.set_worker(std::make_unique<server::Worker>(
            executor, context, shared, snapshot, supervisor.make_worker_store(executor, {}), proxy::WorkerIndex()));
        // The thread is only needed to repair a schema, so it never runs a call.
        static async::BlockingThread blocking("simulation");
        supervisor.start(thread, blocking);
        thread.start_services();
    }

    std::vector<std::string> reasons_not_ready() const override { return {}; }
    std::shared_ptr<const config::Config> config() const override { return {snapshot, &snapshot->config()}; }

    idempotency::SharedState shared;
    telemetry::Metrics metrics{"simulation"};
    admin::TrafficHistory history{metrics};
    telemetry::AccessLog access_log;
    telemetry::Logger log;
    core::LogIdCodec log_ids{"simulation"};
    proxy::ProcessContext context{metrics, access_log, log, log_ids, "oncegate-simulation"};
    std::shared_ptr<const proxy::ConfigSnapshot> snapshot;
    server::StoreSupervisor supervisor{*snapshot, context, shared.storage, log_ids};
    server::WorkerThread thread{log, [this](const async::ServiceFailure& failure) {
                                    server::LogTaskFailure{log, failure.name}(failure.error);
                                    fail_run(all_keys, std::string(failure.name) + " threw an exception");
                                }};
    Executor executor = thread.executor();
    std::unique_ptr<store::Store> admin_store = supervisor.make_admin_store(executor);
    admin::AdminServer admin_server{
        {*this, metrics, *admin_store, log, log_ids, context.recent, history, context.writes}};
    async::TaskSet admin_connections{executor, server::LogTaskFailure{log, "admin connection"}};
};

Instance::Instance(std::string instance_name) : name(std::move(instance_name)) {
    note(all_keys, "{} starts", name);
    wall_clock_error = one_of<Time>({0s, 0s, -90s, 90s});
    const Scope scope(*this);
    process_ = std::make_unique<Process>(load_configuration(*this));
}

Instance::~Instance() = default;

int Instance::poll() {
    // The limit lets the caller detect a busy loop.
    constexpr int max_handlers = 10'000;
    const Scope scope(*this);
    auto& loop = process_->executor.context();
    int handlers = 0;
    while (!has_stopped_ && now() >= paused_until_ && handlers < max_handlers && loop.poll_one() > 0) {
        ++handlers;
        if (handlers_until_interruption_ == 0) continue;
        if (--handlers_until_interruption_ > 0) continue;
        chance(25) ? crash() : pause(random_between(1ms, one_of<Time>({100ms, 1s, 4s})));
    }
    if (handlers == max_handlers) next_timer = now();
    if (loop.stopped() && !has_stopped_) {
        expect(is_draining_, all_keys, "the event loop of {} has stopped", name);
        note(all_keys, "{} exits", name);
        stop();
    }
    return handlers;
}

Time Instance::next_wakeup() const {
    if (has_stopped_) return never;
    return now() < paused_until_ ? paused_until_ : next_timer;
}

Link* Instance::connect(Port port) {
    if (has_stopped_ || is_draining_) return nullptr;
    auto& link = add_link();
    asio::post(process_->executor, [&process = *process_, &link, port] {
        auto stream = link.open(process.executor);
        if (port == Port::proxy) return process.thread.accept(std::move(stream), 0);
        process.admin_connections.spawn(process.admin_server.serve(std::move(stream)));
    });
    return &link;
}

void Instance::crash() {
    if (has_stopped_) return;
    note(all_keys, "{} crashes", name);
    reach(Reached::crash);
    stop();
}

void Instance::stop() {
    has_stopped_ = true;
    for (auto& link : links_) link.disconnect();
    world().restart(*this);
}

void Instance::pause(Time duration) {
    if (has_stopped_) return;
    note(all_keys, "{} is paused for {} ms", name, duration / 1ms);
    reach(Reached::pause);
    paused_until_ = std::max(paused_until_, now() + duration);
    disturb(duration);
}

void Instance::drain() {
    if (has_stopped_ || std::exchange(is_draining_, true)) return;
    const auto timeout = one_of<std::chrono::milliseconds>({10ms, 500ms, 5s});
    note(all_keys, "{} drains for at most {} ms", name, timeout.count());
    reach(Reached::drain);
    process_->context.draining = true;
    process_->thread.drain(timeout);
}

void Instance::reload() {
    if (has_stopped_ || is_draining_) return;
    asio::post(process_->executor, [this, &process = *process_] {
        note(all_keys, "{} reloads its configuration", name);
        reach(Reached::reload);
        const auto previous = process.snapshot;
        process.snapshot =
            proxy::ConfigSnapshot::make(load_configuration(*this), process.metrics, process.log, previous.get())
                .value();
        process.supervisor.apply_config(*process.snapshot);
        process.thread.apply_config(process.snapshot);
    });
}

void Instance::maybe_interrupt() {
    if (handlers_until_interruption_ == 0 && world().injects(world().scenario.interruption_rate))
        handlers_until_interruption_ = random_between(1, 10);
}

void Instance::disturb(Time duration) { disturbed_until_ = std::max(disturbed_until_, now() + duration); }

bool Instance::is_undisturbed_since(Time time) const {
    return is_reliable() && std::max(disturbed_until_, store_down_until) < time - longest_lease;
}

}  // namespace oncegate::simulation
