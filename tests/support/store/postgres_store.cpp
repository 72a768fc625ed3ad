#include "support/store/postgres_store.hpp"

#include <atomic>
#include <fstream>
#include <optional>
#include <stdexcept>

#include "store/postgres/database.hpp"
#include "support/store/postgres_server.hpp"
#include "support/store/rotation_thread.hpp"

namespace oncegate::test {
namespace {

/// Returns deploy/distributed/tables.sql with the schema name replaced.
std::string distributed_tables(const std::string& schema) {
    std::ifstream file(ONCEGATE_SOURCE_DIR "/deploy/distributed/tables.sql");
    std::string sql(std::istreambuf_iterator<char>(file), {});
    for (const std::string_view name : {"SCHEMA IF NOT EXISTS oncegate", "search_path TO oncegate"}) {
        const auto position = sql.find(name);
        if (position == std::string::npos)
            throw std::runtime_error("cannot find the schema name in deploy/distributed/tables.sql");
        sql.replace(position + name.size() - 8, 8, schema);
    }
    return sql;
}

/// A PostgreSQL test store whose clock is the server time plus an offset. The offset is stored in a table, so that
/// advance() affects all connections immediately.
class PostgresStoreUnderTest final : public StoreUnderTest {
 public:
    explicit PostgresStoreUnderTest(PostgresLayout layout) : schema_(new_schema()) {
        auto& server = PostgresServer::shared();
        database_ = open();
        if (layout == PostgresLayout::single_partition) server.query(distributed_tables(schema_));
        if (const auto error = test::error_message(database_->migrate()); !error.empty())
            throw std::runtime_error(error);
        server.query("CREATE TABLE " + schema_ + ".test_clock AS SELECT interval '0' AS shift");
        if (layout == PostgresLayout::rotating_partitions) rotation_.emplace(url(), schema_, clock_sql());
    }
    ~PostgresStoreUnderTest() override {
        rotation_.reset();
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
    void advance(store::milliseconds duration) override {
        PostgresServer::shared().query("UPDATE " + schema_ + ".test_clock SET shift = shift + interval '" +
                                       std::to_string(duration.count()) + " milliseconds'");
    }
    std::unique_lock<std::mutex> pause_rotation() override {
        return rotation_ ? rotation_->pause() : std::unique_lock<std::mutex>();
    }
    std::string url() const override { return PostgresServer::shared().url(); }
    std::string schema() const override { return schema_; }
    std::size_t chunks() override {
        return std::stoul(PostgresServer::shared().query("SELECT count(*) FROM " + schema_ + ".chunks"));
    }

 private:
    std::string clock_sql() const { return "clock_timestamp() + (SELECT shift FROM " + schema_ + ".test_clock)"; }

    static std::string new_schema() {
        static std::atomic<int> counter = 0;
        return "test_" + std::to_string(++counter);
    }

    std::string schema_;
    std::unique_ptr<store::Database> database_;
    std::optional<RotationThread> rotation_;
};

}  // namespace

std::unique_ptr<StoreUnderTest> make_postgres_store(PostgresLayout layout) {
    return std::make_unique<PostgresStoreUnderTest>(layout);
}

}  // namespace oncegate::test
