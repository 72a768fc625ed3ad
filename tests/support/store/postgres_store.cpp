#include "support/store/postgres_store.hpp"

#include <fmt/format.h>

#include <cstdio>
#include <cstdlib>
#include <random>
#include <stdexcept>

#include "store/migrations.hpp"
#include "store/postgres/database.hpp"

namespace oncegate::test {
namespace {

/// Returns the part of the schema's definition of now_ms() that follows the name, without the final semicolon.
std::string_view clock_definition() {
    constexpr std::string_view start = "CREATE FUNCTION now_ms";
    for (const auto& migration : store::postgres_migrations()) {
        const auto position = migration.sql.find(start);
        if (position == std::string_view::npos) continue;
        const auto rest = migration.sql.substr(position + start.size());
        return rest.substr(0, rest.find(';'));
    }
    throw std::runtime_error("no migration defines now_ms()");
}

std::string unique_name() {
    std::random_device random;
    return fmt::format("oncegate_test_{:08x}{:08x}", random(), random());
}

/// Runs SQL in a destructor, which must not throw.
void clean_up(const std::string& sql) {
    try {
        store_query(sql);
    } catch (const std::runtime_error& error) {
        fmt::print(stderr, "{} failed: {}\n", sql, error.what());
    }
}

class PostgresStoreUnderTest final : public StoreUnderTest {
 public:
    PostgresStoreUnderTest() : database_(schema_.open()) {
        if (const auto error = test::error_message(database_->migrate()); !error.empty())
            throw std::runtime_error(error);
    }

    store::Database& database() override { return *database_; }
    std::unique_ptr<store::Database> open() override { return schema_.open(); }
    /// Adds an offset to now_ms(). Replacing the function invalidates the cached plans of all connections, and Citus
    /// propagates it to the workers.
    void advance(store::milliseconds duration) override {
        offset_ += duration;
        store_query(
            fmt::format("CREATE OR REPLACE FUNCTION {}.now_ms{} + {}", schema(), clock_definition(), offset_.count()));
    }
    std::string url() const override { return store_url(); }
    std::string schema() const override { return schema_.name(); }
    std::size_t chunks() override { return std::stoul(store_query("SELECT count(*) FROM " + schema() + ".chunks")); }

 private:
    TemporarySchema schema_;
    std::unique_ptr<store::Database> database_;
    store::milliseconds offset_{0};
};

}  // namespace

std::string store_url() {
    const char* external = std::getenv("ONCEGATE_TEST_STORE_URL");
    if (external == nullptr || *external == '\0') return PostgresServer::shared().url();
    // The tests expect exact lease times, and create many stores.
    static const int is_set = ::setenv("PGOPTIONS", "-concegate.clock_skew_ms=0 -ccitus.shard_count=2", 0);
    static_cast<void>(is_set);
    return external;
}

std::string store_url_with(const std::string& setting, const std::string& value) {
    const auto url = store_url();
    return fmt::format("{}{}options=-c{}%3D{}", url, url.find('?') == std::string::npos ? '?' : '&', setting, value);
}

std::string store_query(const std::string& sql) { return run_sql(store_url(), sql); }

bool store_is_distributed() { return !store_query("SELECT 1 FROM pg_extension WHERE extname = 'citus'").empty(); }

TemporarySchema::TemporarySchema() : name_(unique_name()) {}

TemporarySchema::~TemporarySchema() {
    clean_up(fmt::format(
        "DO $$ DECLARE name text; BEGIN FOR name IN SELECT nspname FROM pg_namespace WHERE nspname ~ '^{}(_p[0-9]+)?$' "
        "LOOP EXECUTE format('DROP SCHEMA %I CASCADE', name); END LOOP; END $$",
        name_));
}

std::string TemporarySchema::query(const std::string& sql) const {
    return store_query("SET search_path TO " + table_path(name_) + "; " + sql);
}

std::unique_ptr<store::Database> TemporarySchema::open(const std::string& url) const {
    return store::open_postgres_database({url, name_, store::milliseconds(20'000)});
}

// The role needs LOGIN because a Citus coordinator connects to its workers as the current role.
TemporaryRole::TemporaryRole() : name_(unique_name()) { store_query("CREATE ROLE " + name_ + " LOGIN"); }

TemporaryRole::~TemporaryRole() { clean_up(fmt::format("DROP OWNED BY {0}; DROP ROLE {0}", name_)); }

std::unique_ptr<StoreUnderTest> make_postgres_store() { return std::make_unique<PostgresStoreUnderTest>(); }

}  // namespace oncegate::test
