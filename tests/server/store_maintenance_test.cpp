// Tests the roles of the leader and of the other instances, as "Maintenance" in src/store/README.md describes them.
#include "server/store_maintenance.hpp"

#include "support/catch.hpp"
#include "support/run.hpp"

namespace oncegate::test::store_maintenance_test {
namespace {

using namespace std::chrono_literals;

/// A database that several instances can share. The tests use only its properties.
class SharedDatabase final : public store::Database {
    std::unique_ptr<store::Backend> connect(Executor) override { return nullptr; }
    bool has_concurrent_writers() const override { return true; }
    std::string migration_sql() const override { return {}; }
    std::string log_secret() override { return {}; }
    store::StoreResult<void> migrate_schema() override { return {}; }
    store::StoreResult<void> check_schema() override { return {}; }
};

/// Responds to the maintenance commands with its members, and logs the name of each call.
class ScriptedStore final : public store::Store {
 public:
    Task<store::CallResult> submit(store::Call&& call) override {
        calls.append(store::call_name(call)).append(" ");
        if (std::holds_alternative<store::ReadCounts>(call)) return respond(published);
        if (std::holds_alternative<store::Reap>(call)) return respond(reaped);
        if (std::holds_alternative<store::CountRecords>(call)) return respond(counted);
        return respond(store::ListRecords::Page());
    }
    bool reachable() const override { return true; }
    void disconnect() override { calls.append("disconnect "); }

    store::PublishedCounts published;
    store::Reaped reaped{.is_leader = false};
    store::CountRecords::Output counted = store::RecordCounts{.completed = 7};
    std::string calls;

 private:
    static Task<store::CallResult> respond(store::CallResult result) { co_return result; }
};

struct Instance {
    Instance() { maintenance.start(services, requests, own); }
    ~Instance() {
        services.cancel_all();
        run(io, services.wait_empty());
    }

    void probe(bool is_available = true) { run(io, maintenance.after_probe(is_available, requests, own)); }
    /// Lets another instance publish a count with this number of completed records.
    void publish(std::uint64_t completed, std::chrono::milliseconds age, std::chrono::milliseconds lease) {
        requests.published = {store::RecordCounts{.completed = completed}, age, lease};
    }
    std::optional<std::uint64_t> exported() {
        std::optional<std::uint64_t> completed;
        metrics.read([&](const telemetry::Metrics::View& view) {
            if (view.records) completed = view.records->completed;
        });
        return completed;
    }

    asio::io_context io;
    config::Config config;
    telemetry::Metrics metrics{"test"};
    telemetry::AccessLog access_log{config.log};
    telemetry::Logger log{config.log};
    core::LogIdCodec log_ids{"test"};
    proxy::ProcessContext process{metrics, access_log, log, log_ids, "oncegate-test"};
    idempotency::StorageBudget storage;
    SharedDatabase database;
    ScriptedStore requests;
    ScriptedStore own;  ///< The store for expiry and counting.
    server::StoreMaintenance maintenance{config, database, process, storage};
    async::Services services{io.get_executor(), [](const async::ServiceFailure& failure) { FAIL_CHECK(failure.name); }};
};

TEST_CASE("no command runs before a probe has succeeded") {
    Instance instance;
    instance.probe(false);
    instance.io.poll();
    CHECK(instance.requests.calls + instance.own.calls == "");
    CHECK_FALSE(instance.exported());
}

TEST_CASE("an instance exports the leader's counts after its first probe, and then follows them") {
    Instance instance;
    instance.publish(3, 0s, 1h);
    instance.probe();
    CHECK(instance.exported() == 3);
    instance.publish(4, 0s, 1h);
    run_until(instance.io, [&] { return instance.exported() == 4; });
    CHECK(instance.own.calls.find("reap") == std::string::npos);
    CHECK(instance.own.calls.find("count_records") == std::string::npos);
}

TEST_CASE("an instance that starts without a recent count or a leader counts once, and closes its connection") {
    const auto [age, lease] = GENERATE(table<std::chrono::seconds, std::chrono::seconds>({{1min, 1h}, {0s, -1s}}));
    Instance instance;
    instance.publish(3, age, lease);
    instance.probe();
    CHECK(instance.own.calls.starts_with("reap count_records disconnect "));
    CHECK(instance.exported() == 7);
}

TEST_CASE("an instance takes over when the leader's lease ends, and keeps its connection") {
    Instance instance;
    instance.publish(3, 0s, 1h);
    instance.probe();
    // The scripted lease does not age, so it must have ended before any random delay of the takeover.
    instance.publish(3, 0s, -store::MaintenanceSchedule::max_stagger);
    instance.own.reaped.is_leader = true;
    run_until(instance.io, [&] { return instance.exported() == 7; });
    instance.own.calls.clear();
    instance.own.counted->completed = 8;
    run_until(instance.io, [&] { return instance.exported() == 8; });
    CHECK(instance.own.calls.find("disconnect") == std::string::npos);
}

TEST_CASE("a leader that has been replaced closes its connection and reads the counts") {
    Instance instance;
    instance.own.reaped.is_leader = true;
    instance.probe();
    CHECK(instance.exported() == 7);
    instance.own.reaped.is_leader = false;
    instance.publish(3, 0s, 1h);
    run_until(instance.io, [&] { return instance.exported() == 3 && instance.own.calls.ends_with("disconnect "); });
}

}  // namespace
}  // namespace oncegate::test::store_maintenance_test
