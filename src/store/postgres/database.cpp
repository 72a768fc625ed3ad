#include "store/postgres/database.hpp"

#include <fmt/format.h>
#include <poll.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <chrono>
#include <string_view>
#include <utility>

#include "store/migrations.hpp"
#include "store/postgres/backend.hpp"
#include "store/postgres/client/binary.hpp"
#include "store/postgres/client/handles.hpp"

namespace oncegate::store {
namespace {

/// Any number that no other program locks by; serialises migrations of several processes (never used on the data path).
constexpr const char* migration_lock_sql = "SELECT pg_advisory_xact_lock(7236832098130573)";

constexpr const char* versions_sql =
    "CREATE TABLE IF NOT EXISTS schema_migrations (\n"
    "    version    integer     NOT NULL PRIMARY KEY,\n"
    "    name       text        NOT NULL,\n"
    "    applied_at timestamptz NOT NULL DEFAULT now()\n"
    ");\n";

std::string search_path_sql(const std::string& schema) {
    return "SET LOCAL search_path TO " + pg_identifier(schema) + ";\n";
}

/// A step that waits for a table stops every claim behind it: so it does not wait long, and is tried again.
constexpr const char* lock_timeout_sql = "SET LOCAL lock_timeout = '100ms';\n";
constexpr int tries_max = 20;
constexpr const char* pause_sql = "SELECT pg_sleep(0.5)";
/// How long a step itself may take: it may have many records to change.
constexpr std::chrono::hours step_limit{1};

std::string record_step_sql(const Migration& step) {
    return "INSERT INTO schema_migrations (version, name) VALUES (" + std::to_string(step.version) + ", '" +
           std::string(step.name) + "');\n";
}

void ignore_notice(void*, const PGresult*) {}

/// A blocking connection, for start-up and migrations only. A server that does not answer in time is given up: a
/// program must be able to start, and to end, whatever its database does.
class BlockingPg {
 public:
    BlockingPg(const PgKeywords& keywords, milliseconds timeout) : timeout_(timeout) {
        const auto seconds = std::to_string(std::max<std::int64_t>(2, timeout.count() / 1000));
        std::vector<const char*> names = {"connect_timeout"};
        std::vector<const char*> values = {seconds.c_str()};  // a later value, from the URL, wins
        for (const auto& [name, value] : keywords) {
            names.push_back(name.c_str());
            values.push_back(value.c_str());
        }
        names.push_back(nullptr);
        values.push_back(nullptr);
        handle_.reset(PQconnectdbParams(names.data(), values.data(), 0));
        if (handle_) PQsetNoticeReceiver(handle_.get(), ignore_notice, nullptr);
        if (PQstatus(handle_.get()) != CONNECTION_OK)
            first_error_ = "the database cannot be reached: " + pg_message(PQerrorMessage(handle_.get()));
    }

    /// Returns the first error, including a failure to connect. After an error, all statements are skipped.
    Result<void, Error> status() const {
        if (first_error_.empty()) return {};
        return Error{first_error_};
    }

    void run(const std::string& sql) { run(sql, timeout_); }
    void run(const std::string& sql, milliseconds limit) { query(sql, nullptr, limit); }

    /// The number that a query with one parameter gives; -1 when there is none.
    int number(const std::string& sql, const std::string& parameter) {
        const auto result = query(sql, parameter.c_str(), timeout_);
        if (!result || PQntuples(result.get()) == 0) return -1;
        const std::string_view text(PQgetvalue(result.get(), 0, 0));
        int value = -1;
        std::from_chars(text.data(), text.data() + text.size(), value);
        return value;
    }

    /// What a query gives; empty when that is nothing.
    std::string text(const std::string& sql) {
        const auto result = query(sql, nullptr, timeout_);
        if (!result || PQntuples(result.get()) == 0) return {};
        return PQgetvalue(result.get(), 0, 0);
    }

    /// Whether that was somebody else's lock.
    bool is_lock_error() const { return first_state_ == "55P03" || first_state_ == "40P01"; }

    void clear_error() {
        first_error_.clear();
        first_state_.clear();
    }

 private:
    /// Returns the last result of `sql`, or null on error. `parameter` is bound to $1 unless it is null.
    PgResult query(const std::string& sql, const char* parameter, milliseconds limit) {
        if (!first_error_.empty()) return {};
        const bool sent = parameter == nullptr ? PQsendQuery(handle_.get(), sql.c_str()) == 1
                                               : PQsendQueryParams(handle_.get(), sql.c_str(), 1, nullptr, &parameter,
                                                                   nullptr, nullptr, 0) == 1;
        const auto until = std::chrono::steady_clock::now() + limit;
        PgResult last;
        bool failed = !sent;
        while (sent) {
            if (!wait_for_result(until)) return {};
            PgResult next(PQgetResult(handle_.get()));
            if (!next) break;
            const auto status = PQresultStatus(next.get());
            failed = failed || (status != PGRES_COMMAND_OK && status != PGRES_TUPLES_OK);
            if (failed) note_error(next);
            last = std::move(next);
        }
        if (failed) note_error(last);
        return failed ? PgResult() : std::move(last);
    }

    /// False when there is none in time: then the connection is of no use any more.
    bool wait_for_result(std::chrono::steady_clock::time_point until) {
        while (PQisBusy(handle_.get()) == 1) {
            const auto left = std::chrono::ceil<milliseconds>(until - std::chrono::steady_clock::now());
            pollfd socket{PQsocket(handle_.get()), POLLIN, 0};
            const int ready =
                left.count() > 0 ? ::poll(&socket, 1, static_cast<int>(std::min(left, longest_wait).count())) : 0;
            if (ready < 0 && errno == EINTR) continue;
            if (ready == 0 && std::chrono::steady_clock::now() < until) continue;
            if (ready <= 0) {
                if (first_error_.empty()) first_error_ = "the database did not answer in time";
                handle_.reset();
                return false;
            }
            if (PQconsumeInput(handle_.get()) != 1) return true;  // PQgetResult says what is wrong
        }
        return true;
    }

    void note_error(const PgResult& result) {
        if (!first_error_.empty()) return;
        first_error_ = pg_message(PQerrorMessage(handle_.get()));
        if (first_error_.empty()) first_error_ = "the statement failed";
        const char* state = PQresultErrorField(result.get(), PG_DIAG_SQLSTATE);
        first_state_ = state == nullptr ? "" : state;
    }

    static constexpr milliseconds longest_wait{1'000'000};  ///< what poll() takes

    milliseconds timeout_;
    PgConn handle_;  ///< null once the server was given up: libpq then fails whatever is asked
    std::string first_error_;
    std::string first_state_;
};

/// 0 when there is no schema.
int read_version(BlockingPg& database, const std::string& schema) {
    const int tables = database.number(
        "SELECT count(*) FROM pg_catalog.pg_tables WHERE schemaname = $1 AND tablename = 'schema_migrations'", schema);
    if (tables < 1) return 0;
    const auto sql =
        "SELECT coalesce(max(version), 0) FROM " + pg_identifier(schema) + ".schema_migrations WHERE version > $1::int";
    return std::max(0, database.number(sql, "0"));
}

/// What a session starts with. A statement that waited must see what was committed meanwhile (PgSql::gated_clock), so a
/// role or a database that asks for more isolation cannot be used.
Result<void, Error> check_isolation(BlockingPg& database, const std::string& schema) {
    const auto slots = "SELECT count(*) FROM " + pg_identifier(schema) + ".generations WHERE $1 <> ''";
    if (database.number(slots, "any") < 2) return {};  // they never turn

    constexpr const char* wrong =
        "SELECT count(*) FROM pg_catalog.pg_settings WHERE name = 'default_transaction_isolation' AND setting NOT IN"
        " ('read committed', 'read uncommitted') AND $1 <> ''";
    if (database.number(wrong, "any") < 1) return {};
    return Error{"the database's default_transaction_isolation must be 'read committed' for the role of store.url"};
}

/// The steps that are missing, inside a transaction that keeps other migrations out.
Result<void, Error> run_steps(BlockingPg& database, const std::string& schema) {
    database.run("BEGIN");
    database.run(lock_timeout_sql);
    database.run(migration_lock_sql);
    // IF NOT EXISTS would require the CREATE privilege even when the schema exists.
    if (database.number("SELECT count(*) FROM pg_catalog.pg_namespace WHERE nspname = $1", schema) == 0)
        database.run("CREATE SCHEMA " + pg_identifier(schema));
    database.run(search_path_sql(schema));
    const int found = read_version(database, schema);
    const auto known = static_cast<int>(postgres_migrations().size());
    if (found < known) database.run(versions_sql);  // An up-to-date schema must not require DDL privileges.
    if (!database.status()) return database.status();
    for (const auto& step : postgres_migrations()) {
        if (step.version <= found) continue;
        database.run(std::string(step.sql) + record_step_sql(step), step_limit);
        if (!database.status()) return Error{fmt::format("{}: {}", step.name, database.status().error().message)};
    }
    database.run("COMMIT");
    return found > known ? check_schema_version(found, known) : database.status();
}

class PgDatabase final : public Database {
 public:
    explicit PgDatabase(PostgresOptions options) : options_(std::move(options)) {
        setup_ = std::make_shared<PgSetup>(options_.url, SchemaOptions{options_.schema, options_.clock_sql},
                                           options_.timeout);
    }

    void set_url(const std::string& url) override { setup_->address.replace(url); }

    std::unique_ptr<Backend> connect(Executor) override { return make_pg_backend(setup_); }

    /// One: the threads' connections already overlap each other's commits, and a second one each would halve the
    /// batches, which costs more than it gains (measured: 83 us of database CPU a request with one, 138 with two, fewer
    /// requests a second).
    std::size_t connections_per_thread() const override { return 1; }

    Result<void, Error> migrate() override {
        BlockingPg database(setup_->address.keywords(), options_.timeout);
        for (int tries = 1;; ++tries) {
            auto result = run_steps(database, options_.schema);
            if (result) return check_isolation(database, options_.schema);
            if (!database.is_lock_error()) return result;  // Closing the connection rolls the transaction back.
            if (tries == tries_max)
                return Error{result.error().message +
                             " (somebody else is at these tables: another migration, or a backup)"};
            database.clear_error();
            database.run("ROLLBACK");
            database.run(pause_sql, options_.timeout + std::chrono::seconds(1));
        }
    }

    std::string migration_sql() const override {
        std::string sql = "BEGIN;\nCREATE SCHEMA IF NOT EXISTS " + pg_identifier(options_.schema) + ";\n" +
                          search_path_sql(options_.schema) + lock_timeout_sql + versions_sql + "\n";
        for (const auto& step : postgres_migrations()) sql.append(step.sql).append(record_step_sql(step)).append("\n");
        return sql + "COMMIT;\n";
    }

    Result<void, Error> check() override {
        BlockingPg database(setup_->address.keywords(), options_.timeout);
        const int found = read_version(database, options_.schema);
        if (!database.status()) return database.status();
        if (auto result = check_schema_version(found, static_cast<int>(postgres_migrations().size())); !result)
            return result;
        return check_isolation(database, options_.schema);
    }

    std::string log_secret() override {
        BlockingPg database(setup_->address.keywords(), options_.timeout);
        return database.text("SELECT secret FROM " + pg_identifier(options_.schema) + ".log_secret");
    }

 private:
    PostgresOptions options_;
    std::shared_ptr<PgSetup> setup_;
};

}  // namespace

std::unique_ptr<Database> open_postgres_database(PostgresOptions options) {
    return std::make_unique<PgDatabase>(std::move(options));
}

}  // namespace oncegate::store
