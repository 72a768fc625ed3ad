#include "store/postgres/database.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/io_context.hpp>
#include <chrono>
#include <exception>
#include <mutex>
#include <optional>
#include <utility>

#include "base/clock.hpp"
#include "net/resolver.hpp"
#include "store/migrations.hpp"
#include "store/postgres/backend.hpp"
#include "store/postgres/blocking.hpp"
#include "store/postgres/client/binary.hpp"
#include "store/postgres/client/connection.hpp"
#include "store/postgres/sql/statements.hpp"
#include "store/postgres/vacuum_lock.hpp"

namespace oncegate::store {
namespace {

/// Serializes migrations across processes. The lock key is arbitrary. Request processing never uses advisory locks.
constexpr const char* migration_lock_sql = "SELECT pg_advisory_xact_lock(7236832098130573)";

/// Creates the schema that the search path names. CREATE SCHEMA IF NOT EXISTS would require the CREATE privilege on the
/// database even if the schema exists. PostgreSQL's own errors do not name the missing privilege.
constexpr const char* create_schema_sql = R"(DO $$
DECLARE
    target text := current_setting('search_path');
BEGIN
    IF to_regnamespace(target) IS NULL THEN
        IF NOT has_database_privilege(current_database(), 'CREATE') THEN
            RAISE insufficient_privilege USING MESSAGE = format(
                'permission denied: role %I needs CREATE on database %I, or an existing schema %s that it owns',
                current_user, current_database(), target);
        END IF;
        EXECUTE 'CREATE SCHEMA ' || target;
    ELSIF current_schema() IS NULL OR NOT has_schema_privilege(to_regnamespace(target), 'CREATE') THEN
        RAISE insufficient_privilege USING MESSAGE = format(
            'permission denied: role %I needs USAGE and CREATE on schema %s', current_user, target);
    END IF;
END $$;
)";

constexpr const char* versions_sql =
    "CREATE TABLE IF NOT EXISTS schema_migrations (\n"
    "    version    integer     NOT NULL PRIMARY KEY,\n"
    "    name       text        NOT NULL,\n"
    "    applied_at timestamptz NOT NULL DEFAULT now()\n"
    ");\n";

std::string search_path_sql(const std::string& schema) {
    return "SET LOCAL search_path TO " + pg_identifier(schema) + ";\n";
}

/// A migration that waits for a table lock blocks all claims behind it, so it times out quickly and is retried.
constexpr const char* lock_timeout_sql = "SET LOCAL lock_timeout = '100ms';\n";
constexpr int max_tries = 20;
constexpr const char* pause_sql = "SELECT pg_sleep(0.5)";
/// The time limit for one migration, which may have to rewrite many records.
constexpr std::chrono::hours migration_timeout{1};

std::string migration_script(const Migration& migration) {
    return fmt::format("{}INSERT INTO schema_migrations (version, name) VALUES ({}, '{}');\n", migration.sql,
                       migration.version, migration.name);
}

void ignore_notice(void*, const PGresult*) {}

/// Opens blocking connections. It keeps one resolver, so that a later attempt can use the result of a slow lookup.
/// Thread-safe.
class BlockingConnector {
 public:
    StoreResult<PgConn> connect(PgSetup& setup) {
        const std::lock_guard lock(mutex_);
        const auto servers = setup.address.servers();
        const auto timeout = std::max(setup.timeout, min_server_timeout) * static_cast<int>(servers->size());
        auto task = PgConnection::connect(resolver_, *servers, setup.server, "", base::SteadyClock::now() + timeout,
                                          setup.is_server_primary);
        std::optional<StoreResult<PgConnection>> connected;
        asio::co_spawn(context_, store_result(std::move(task), connected), [](const std::exception_ptr& error) {
            if (error) std::rethrow_exception(error);
        });
        context_.restart();
        context_.run();
        if (!*connected)
            return not_applied(StoreError::Kind::unreachable,
                               "cannot connect to the database: " + connected->error().detail);
        setup.server = (*connected)->server();
        setup.is_server_primary = true;
        auto handle = std::move(**connected).release();
        PQsetNoticeReceiver(handle.get(), ignore_notice, nullptr);
        return handle;
    }

 private:
    static Task<void> store_result(Task<StoreResult<PgConnection>> task,
                                   std::optional<StoreResult<PgConnection>>& result) {
        auto value = co_await std::move(task);
        result.emplace(std::move(value));
    }

    static constexpr milliseconds min_server_timeout{2'000};

    std::mutex mutex_;
    asio::io_context context_{1};
    net::Resolver resolver_{context_.get_executor(), pg_dns_ttl};
};

StoreResult<void> check_version(FoundSchema found) {
    return check_schema_version(
        found, postgres_migrations(),
        "unless a restore is running, set store.url to a new database, or store.schema to an unused name");
}

/// Like read_schema(), but returns the connection's error, and names the privileges if one is missing.
StoreResult<FoundSchema> find_schema(BlockingPg& database, const std::string& schema) {
    const auto found = read_schema(database, schema);
    const auto status = database.status();
    if (status) return found;
    return not_applied(status.error().kind,
                       status.error().detail + (database.is_privilege_error() ? privileges_hint : ""));
}

/// Returns a warning with the GRANT statements for the privileges that the role lacks in `schema` and its partitions.
/// Returns an empty string if it lacks none, if the schema is not usable yet, or on error.
std::string privilege_warning(BlockingPg& database, const std::string& schema) {
    const auto found = read_schema(database, schema);
    if (found.version < postgres_migrations().front().version) return {};
    constexpr const char* sql = R"(
WITH required (names, privileges) AS (VALUES
    (ARRAY['records', 'responses', 'chunks', 'requests', 'entity_locks', 'record_status', 'live_requests', 'routes',
           'maintenance_leader', 'guards'], ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE']),
    (ARRAY['log_secret', 'schema_migrations'], ARRAY['SELECT'])
), schemas AS (
    SELECT oid, quote_ident(nspname) AS name FROM pg_namespace WHERE nspname = ANY ({}.partition_schemas() || $1::text)
), missing (objects, name, privilege) AS (
    SELECT 'SCHEMA', name, 'USAGE' FROM schemas WHERE NOT has_schema_privilege(oid, 'USAGE')
    UNION
    SELECT 'ALL TABLES IN SCHEMA', name, privilege
    FROM schemas JOIN pg_class ON relnamespace = schemas.oid, required, unnest(privileges) AS privilege
    WHERE relname = ANY (names) AND NOT has_table_privilege(pg_class.oid, privilege)
)
SELECT string_agg(statement, '; ') FROM (
    SELECT format('GRANT %s ON %s %s TO %I', string_agg(DISTINCT privilege, ', '), objects,
                  string_agg(DISTINCT name, ', '), current_user) AS statement
    FROM missing GROUP BY objects) AS grants)";
    const auto grants = database.query_text(fmt::format(sql, pg_identifier(schema)), schema.c_str());
    if (grants.empty()) return {};
    return "the database role lacks privileges, so requests with a key or the deletion of expired records can fail; "
           "as the owner of the tables, run: " +
           grants;
}

AccessError to_access_error(const std::string& message) {
    if (!is_permanent_connection_error(message)) return {AccessError::Kind::unavailable, message};
    const bool lacks_password = message.contains(pg_message(PQnoPasswordSupplied));
    return {lacks_password ? AccessError::Kind::no_password : AccessError::Kind::refused, message};
}

/// Applies the missing migrations in one transaction, under the migration lock. Returns what it found before.
StoreResult<FoundSchema> run_migrations(BlockingPg& database, const std::string& schema) {
    database.run("BEGIN ISOLATION LEVEL READ COMMITTED");
    database.run(lock_timeout_sql);
    database.run(migration_lock_sql);
    database.run(search_path_sql(schema));
    auto found = find_schema(database, schema);
    if (!found) return found.error();
    const auto with_remedy = [&](StoreError error) {
        if (found->has_tables && database.is_privilege_error())
            error.detail += "; the schema needs an upgrade, so run `oncegate migrate` as the owner of its tables";
        return error;
    };
    // An up-to-date schema must not require DDL privileges.
    if (needs_migration(*found, postgres_migrations())) {
        database.run(create_schema_sql);
        database.run(versions_sql);
        if (const auto status = database.status(); !status) return with_remedy(status.error());
    } else if (auto usable = check_version(*found); !usable) {
        return usable.error();
    }
    // These waits precede all changes, because an earlier change could already block claims.
    for (const auto& migration : postgres_migrations()) {
        if (found->has_tables && migration.version > found->version)
            lock_against_vacuum(database, migration.sql, migration_timeout);
    }
    for (const auto& migration : postgres_migrations()) {
        if (migration.version <= found->version) continue;
        database.run(migration_script(migration), migration_timeout);
        if (const auto status = database.status(); !status)
            return with_remedy(
                not_applied(status.error().kind, fmt::format("{}: {}", migration.name, status.error().detail)));
    }
    database.run("COMMIT", migration_timeout);
    if (const auto status = database.status(); !status) return status.error();
    return found;
}

class PgDatabase final : public Database {
 public:
    explicit PgDatabase(const DatabaseOptions& options) : setup_(std::make_shared<PgSetup>(options)) {}

    void set_url(const std::string& url) override { setup_->address.replace(url); }

    std::unique_ptr<Backend> connect(Executor executor) override {
        return make_pg_backend(std::move(executor), setup_);
    }

    std::optional<AccessError> find_access_error() override {
        auto connected = connector_.connect(*setup_);
        if (!connected) return to_access_error(connected.error().detail);
        BlockingPg database(std::move(connected), setup_->timeout);
        const auto found = find_schema(database, setup_->schema);
        if (found || !database.is_privilege_error()) return std::nullopt;
        return AccessError{AccessError::Kind::refused, found.error().detail};
    }

    std::vector<std::string> warnings() override {
        BlockingPg database(connector_.connect(*setup_), setup_->timeout);
        if (!database.status()) return {};
        std::vector<std::string> found;
        if (setup_->address.servers()->size() > 1 &&
            database.query_int("SELECT length(current_setting('synchronous_standby_names'))") == 0) {
            found.emplace_back(
                "the store URL lists several hosts, but the primary has no synchronous standby; this warning applies "
                "only if the hosts lead to separate database servers, not to poolers in front of one server; with "
                "separate servers, retries can execute again after a failover or when the old primary returns, so "
                "connect a standby, then set synchronous_standby_names on every server (without a standby, it blocks "
                "all writes), and keep an old primary stopped until it is a standby");
        }
        if (auto warning = privilege_warning(database, setup_->schema); !warning.empty())
            found.push_back(std::move(warning));
        if (const auto status = database.status(); !status)
            found.push_back("the database's settings and privileges were not checked: " + status.error().detail);
        return found;
    }

    std::shared_ptr<const Placement> placement() const override { return setup_->placement.get(); }

    std::unique_ptr<Backend> connect_node(Executor executor, std::shared_ptr<Node> node, NodeAccess access) override {
        return make_pg_backend(std::move(executor), setup_, std::move(node), access);
    }

    bool has_concurrent_writers() const override { return true; }

    bool take_slot_refusal() override { return setup_->has_slot_refusal.exchange(false); }

    StoreResult<void> migrate_schema() override {
        BlockingPg database(connector_.connect(*setup_), setup_->timeout);
        for (int tries = 1;; ++tries) {
            auto result = run_migrations(database, setup_->schema);
            if (result && !result->has_tables) has_created_ = true;
            if (result) return read_placement(database);
            if (!database.is_lock_error()) return result.error();  // Closing the connection rolls the transaction back.
            if (tries == max_tries)
                return not_applied(
                    StoreError::Kind::timeout,
                    result.error().detail +
                        " (another session, such as a migration or backup, holds a lock; try again later)");
            database.clear_error();
            database.run("ROLLBACK");
            database.run(pause_sql, setup_->timeout + std::chrono::seconds(1));
        }
    }

    std::string created_name() const override { return has_created_ ? "schema " + pg_identifier(setup_->schema) : ""; }

    std::string migration_sql() const override {
        std::string sql =
            "BEGIN;\n" + search_path_sql(setup_->schema) + lock_timeout_sql + create_schema_sql + versions_sql + "\n";
        for (const auto& migration : postgres_migrations()) sql.append(migration_script(migration)).append("\n");
        return sql + "COMMIT;\n";
    }

    StoreResult<void> check_schema() override {
        BlockingPg database(connector_.connect(*setup_), setup_->timeout);
        const auto found = find_schema(database, setup_->schema);
        if (!found) return found.error();
        if (auto result = check_version(*found); !result) return result;
        return read_placement(database);
    }

    std::string log_secret() override {
        BlockingPg database(connector_.connect(*setup_), setup_->timeout);
        return database.query_text("SELECT secret FROM " + pg_identifier(setup_->schema) + ".log_secret");
    }

 private:
    StoreResult<void> read_placement(BlockingPg& database) {
        // A string of several statements is one transaction.
        const auto rows = database.query_rows(search_path_sql(setup_->schema) + sql_text(Sql::list_partitions));
        if (rows) setup_->placement.update(rows);
        return database.status();
    }

    std::shared_ptr<PgSetup> setup_;
    BlockingConnector connector_;
    std::atomic<bool> has_created_ = false;
};

}  // namespace

StoreResult<PgConn> connect_blocking(const DatabaseOptions& options) {
    PgSetup setup(options);
    return BlockingConnector().connect(setup);
}

std::unique_ptr<Database> open_postgres_database(const DatabaseOptions& options) {
    return std::make_unique<PgDatabase>(options);
}

}  // namespace oncegate::store
