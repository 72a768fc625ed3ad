#include "support/store/postgres_store.hpp"

#include <atomic>
#include <fstream>
#include <optional>
#include <stdexcept>

#include "store/postgres/database.hpp"
#include "support/store/postgres_server.hpp"
#include "support/store/turning_thread.hpp"

namespace oncegate::test {
namespace {

/// The file that operators run, with another schema.
std::string distributed_tables(const std::string& schema) {
    std::ifstream file(ONCEGATE_SOURCE_DIR "/deploy/distributed/tables.sql");
    std::string sql(std::istreambuf_iterator<char>(file), {});
    for (const std::string_view name : {"SCHEMA IF NOT EXISTS oncegate", "search_path TO oncegate"}) {
        const auto at = sql.find(name);
        if (at == std::string::npos) throw std::runtime_error("deploy/distributed/tables.sql names no schema");
        sql.replace(at + name.size() - 8, 8, schema);
    }
    return sql;
}

/// Tells the time of the server plus what a table of the schema says, so that every connection sees a moved clock at
/// once.
class PostgresStoreUnderTest final : public StoreUnderTest {
 public:
    explicit PostgresStoreUnderTest(PostgresShape shape) : schema_(new_schema()) {
        auto& server = PostgresServer::shared();
        database_ = open();
        if (shape == PostgresShape::one_slot) server.query(distributed_tables(schema_));
        if (const auto complaint = test::message_of(database_->migrate()); !complaint.empty())
            throw std::runtime_error(complaint);
        server.query("CREATE TABLE " + schema_ + ".test_clock AS SELECT interval '0' AS shift");
        if (shape == PostgresShape::turning_generations) turning_.emplace(url(), schema_, clock_sql());
    }
    ~PostgresStoreUnderTest() override {
        turning_.reset();
        PostgresServer::shared().query("DROP SCHEMA " + schema_ + " CASCADE");
    }

    store::Database& database() override { return *database_; }
    std::unique_ptr<store::Database> open() override {
        store::PostgresOptions options;
        options.url = url();
        options.schema = schema_;
        options.timeout = store::milliseconds(20'000);
        options.clock_sql = clock_sql();
        return store::open_postgres_database(options);
    }
    void advance(store::milliseconds by) override {
        PostgresServer::shared().query("UPDATE " + schema_ + ".test_clock SET shift = shift + interval '" +
                                       std::to_string(by.count()) + " milliseconds'");
    }
    std::unique_lock<std::mutex> pause_rotation() override {
        return turning_ ? turning_->pause() : std::unique_lock<std::mutex>();
    }
    std::string url() const override { return PostgresServer::shared().url(); }
    std::string schema() const override { return schema_; }
    std::size_t chunks() override {
        return std::stoul(PostgresServer::shared().query("SELECT count(*) FROM " + schema_ + ".chunks"));
    }

 private:
    std::string clock_sql() const { return "clock_timestamp() + (SELECT shift FROM " + schema_ + ".test_clock)"; }

    static std::string new_schema() {
        static std::atomic<int> made = 0;
        return "test_" + std::to_string(++made);
    }

    std::string schema_;
    std::unique_ptr<store::Database> database_;
    std::optional<TurningThread> turning_;
};

}  // namespace

std::unique_ptr<StoreUnderTest> make_postgres_store(PostgresShape shape) {
    return std::make_unique<PostgresStoreUnderTest>(shape);
}

}  // namespace oncegate::test
