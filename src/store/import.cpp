// Rows travel as JSON objects. PostgreSQL converts them to the column types of the target table and ignores unknown
// members, so this file names only the columns that differ between the two stores.

#include "store/import.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <boost/json/serialize.hpp>
#include <boost/json/string_view.hpp>
#include <filesystem>
#include <functional>
#include <map>
#include <numeric>
#include <optional>
#include <span>
#include <stdexcept>
#include <string>
#include <type_traits>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/clock.hpp"
#include "base/crypto/hash.hpp"
#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"
#include "core/record/log_id.hpp"
#include "store/citus/placement.hpp"
#include "store/postgres/blocking.hpp"
#include "store/sqlite/disk_space.hpp"
#include "store/sqlite/schema.hpp"

namespace oncegate::store {
namespace {

/// The size of the JSON text at which a batch is sent.
constexpr std::size_t import_batch_bytes = 1U << 20;
constexpr std::chrono::minutes import_statement_timeout{5};
/// A smaller difference between the clocks may be the latency of reading them.
constexpr std::int64_t clock_difference_min_ms = 2000;

/// The columns that are not null, by name and in PostgreSQL's text format. Of two columns with one name, the last wins.
using ImportRow = std::map<std::string, std::string>;
using ImportRowVisitor = std::function<void(ImportRow)>;

struct ImportTable {
    std::string_view name;
    std::string_view key;
    std::string_view sqlite_rows;                 ///< The FROM clause in SQLite.
    std::array<std::string_view, 2> ids{};        ///< The columns that PostgreSQL stores as short IDs.
    std::array<std::string_view, 2> deadlines{};  ///< The times that are adjusted to the target's clock.
    std::string_view merge{};                     ///< How a row changes an existing one, which is named `t`.
};

/// `records` precedes the tables that refer to it.
constexpr ImportTable import_tables[] = {
    {"records", "id", "(SELECT *, id AS full_id FROM records)", {"id"}, {"lease_until_ms", "expires_ms"}},
    {"responses",
     "created_ms, id",
     "(SELECT created_ms, id, head, body FROM responses JOIN records USING (number))",
     {"id"}},
    {"chunks", "id, owner, position", "chunks", {"id"}},
    {"requests", "id", "requests JOIN request_contents USING (id)", {"id"}, {"due_ms"}},
    {"entity_locks",
     "entity",
     "entity_locks",
     {"entity", "holder"},
     {"expires_ms"},
     "sequence = greatest(current_sequence(t.sequence, t.expires_ms, {now}), "
     "current_sequence(excluded.sequence, excluded.expires_ms, {now})), "
     "expires_ms = greatest(t.expires_ms, excluded.expires_ms)"},
    {"route_settings",
     "id",
     "route_settings",
     {},
     {},
     "last_used_ms = greatest(t.last_used_ms, excluded.last_used_ms)"},
    // The records of both stores must be found, so an instance must agree with the settings of both.
    {"routes", "id", "routes", {}, {}, "settings = (t.settings::jsonb || excluded.settings::jsonb)::text"},
};

template <class T, class E>
T value_or_throw(Result<T, E> result) {
    if constexpr (std::is_same_v<E, StoreError>) {
        if (!result) throw std::runtime_error(result.error().detail);
    } else {
        if (!result) throw std::runtime_error(result.error().message);
    }
    if constexpr (!std::is_void_v<T>) return std::move(*result);
}

/// Returns whether a JSON text contains the character U+0000, which PostgreSQL cannot store.
bool has_json_nul(std::string_view json) {
    for (auto at = json.find('\\'); at != std::string_view::npos; at = json.find('\\', at + 2)) {
        if (json.substr(at + 1, 5) == "u0000") return true;
    }
    return false;
}

/// Returns the ID that the store with the log secret `secret` shows for a row of `records`.
std::string imported_log_id(const ImportRow& record, const std::string& secret) {
    const auto id = base::from_hex<RecordId>(record.at("full_id").substr(2)).value_or(RecordId());
    return core::LogIdCodec(secret).encode_record(id);
}

/// A write transaction on a store. The destructor rolls it back, and all functions throw on error.
class ImportTransaction {
 public:
    virtual ~ImportTransaction() = default;
    virtual void run(const std::string& sql, const ImportRowVisitor& visit) = 0;
    virtual std::int64_t now_ms() = 0;
    /// Returns a description that distinguishes this store from all others. The log secret is unsuitable, because an
    /// empty target adopts that of its source.
    virtual std::string identity() = 0;
    /// Returns the number of partitions, which is 1 unless the store is on a Citus cluster.
    virtual std::size_t partition_count() const { return 1; }
    /// Makes the following statements use the tables of a partition, or those of the main schema for nullopt.
    virtual void use_partition(Partition) {}

    /// Runs a statement in each partition, and returns its results as numbers.
    std::vector<std::int64_t> in_each_partition(const std::string& sql) {
        std::vector<std::int64_t> numbers;
        for (std::size_t partition = 0; partition < partition_count(); ++partition) {
            use_partition(partition);
            numbers.push_back(number(sql));
        }
        use_partition(std::nullopt);
        return numbers;
    }

    std::int64_t count_rows(std::string_view table) {
        const auto counts = in_each_partition(fmt::format("SELECT count(*) FROM {}", table));
        return std::accumulate(counts.begin(), counts.end(), std::int64_t{0});
    }

    /// Runs a statement and returns the only column of its last row, or an empty string.
    std::string text(const std::string& sql) {
        std::string value;
        run(sql, [&](const ImportRow& row) { value = row.empty() ? "" : row.begin()->second; });
        return value;
    }

    std::int64_t number(const std::string& sql) { return base::parse_integer<std::int64_t>(text(sql)).value_or(0); }

    /// Requires exactly the schema of this release, because the columns of a later one would be lost.
    void check_format(FoundSchema found, std::span<const Migration> migrations) {
        if (found.version == 0) throw std::runtime_error("the source does not contain an Oncegate store");
        const auto version =
            number(fmt::format("SELECT max(version) FROM schema_migrations WHERE version <> {}", moved_schema_version));
        if (version == migrations.back().version) return;
        throw std::runtime_error(fmt::format("the source has schema version {}, but this release requires version {}",
                                             version, migrations.back().version));
    }
};

class SqliteImportTransaction final : public ImportTransaction {
 public:
    explicit SqliteImportTransaction(const DatabaseOptions& options) : file_(sqlite_path(options.url)) {
        if (!std::filesystem::exists(file_.path())) throw std::runtime_error(file_.path() + " does not exist");
        value_or_throw(file_.acquire(options.timeout));
        connection_ = value_or_throw(SqliteConnection::open_read_only(file_.path(), options.timeout));
        check_format(value_or_throw(read_schema(*connection_)), sqlite_migrations());
        connection_.reset();
        release_reserve_if_full(file_.path());
        connection_ = value_or_throw(SqliteConnection::open(file_.path(), options.timeout));
        text("BEGIN IMMEDIATE");
    }

    void run(const std::string& sql, const ImportRowVisitor& visit) override {
        const auto read = [&](SqliteStatement& statement) {
            ImportRow row;
            for (int column = 0; column < statement.column_count(); ++column) {
                const int type = statement.column_type(column);
                if (type == SQLITE_NULL) continue;
                const auto bytes = statement.bytes(column);
                const std::span octets(reinterpret_cast<const std::uint8_t*>(bytes.data()), bytes.size());
                row[statement.column_name(column)] =
                    type == SQLITE_BLOB ? "\\x" + base::to_hex(octets) : pg_text(bytes);
            }
            visit(std::move(row));
            return true;
        };
        value_or_throw(connection_->query_while(value_or_throw(connection_->prepare(sql)), read));
    }

    std::int64_t now_ms() override { return base::unix_time_ms(); }
    std::string identity() override { return file_.path(); }

 private:
    SqliteFile file_;
    std::optional<SqliteConnection> connection_;
};

class PgImportTransaction final : public ImportTransaction {
 public:
    explicit PgImportTransaction(const DatabaseOptions& options)
        : connection_(connect_blocking(options), import_statement_timeout), schema_(pg_identifier(options.schema)) {
        text(
            "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL bytea_output = hex; SET LOCAL client_encoding = UTF8;"
            "SET LOCAL statement_timeout = 0; SET LOCAL idle_in_transaction_session_timeout = 0; SET LOCAL jit = off;"
            "SELECT set_config('synchronous_commit', 'on', true) "
            "WHERE current_setting('synchronous_commit') <> 'remote_apply';"
            "SET LOCAL search_path = " +
            schema_);
        const auto found = read_schema(connection_, options.schema);
        value_or_throw(connection_.status());
        check_format(found, postgres_migrations());
        run("SELECT unnest(partition_schemas()) AS name",
            [this](const ImportRow& row) { partitions_.push_back(pg_identifier(row.at("name"))); });
        if (partitions_.empty()) return;
        const auto durability = text("SHOW synchronous_commit");
        text("SET LOCAL citus.propagate_set_commands = 'local'");
        text(fmt::format("SET LOCAL synchronous_commit = '{}'", durability));
    }

    std::size_t partition_count() const override { return std::max<std::size_t>(partitions_.size(), 1); }

    void use_partition(Partition partition) override {
        if (partitions_.empty()) return;
        text("SET LOCAL search_path = " + (partition ? partitions_[*partition] + ", " : "") + schema_);
    }

    void run(const std::string& sql, const ImportRowVisitor& visit) override { run(sql, nullptr, visit); }

    void run(const std::string& sql, const char* parameter, const ImportRowVisitor& visit) {
        connection_.for_each_row(sql, parameter, [&](const PgResult& result) {
            ImportRow row;
            for (int column = 0; column < PQnfields(result.get()); ++column) {
                if (PQgetisnull(result.get(), 0, column) == 0)
                    row[PQfname(result.get(), column)] = pg_bytes(result, 0, column);
            }
            visit(std::move(row));
        });
        value_or_throw(connection_.status());
    }

    std::int64_t now_ms() override { return number("SELECT now_ms()"); }

    /// The result needs no escaping in an SQL string.
    std::string identity() override {
        return text(
            "SELECT regexp_replace(format('schema %s of database %s (created %s UTC)', current_schema(), "
            "current_database(), to_char(applied_at AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI:SS.US')), "
            "'[^ ().:0-9A-Z_a-z-]', '?', 'g') FROM schema_migrations ORDER BY version LIMIT 1");
    }

    /// While any instance runs, one of them renews the lease for expiry, which lasts 10 seconds. Another instance takes
    /// over an expired lease within four seconds.
    bool has_instances() {
        return std::ranges::max(
                   in_each_partition("SELECT 1 FROM maintenance_leader WHERE until_ms > now_ms() - 5000")) > 0;
    }

 private:
    BlockingPg connection_;
    std::string schema_;                   ///< Quoted.
    std::vector<std::string> partitions_;  ///< Quoted.
};

/// Opens the source and prevents all other writes to it.
std::unique_ptr<ImportTransaction> hold_source(const DatabaseOptions& options) {
    if (options.url.starts_with("sqlite:")) return std::make_unique<SqliteImportTransaction>(options);
    if (!is_postgres(options.url)) throw std::invalid_argument("the source must start with sqlite: or postgresql://");
    auto source = std::make_unique<PgImportTransaction>(options);
    const auto refuse_if_used = [&] {
        if (!source->has_instances()) return;
        throw std::runtime_error("the source is in use; stop its instances, and wait 15 seconds");
    };
    refuse_if_used();  // The locks would interrupt running instances.
    for (const auto& table : import_tables)
        source->in_each_partition(fmt::format("LOCK {} IN EXCLUSIVE MODE", table.name));
    refuse_if_used();
    return source;
}

class Import {
 public:
    Import(const DatabaseOptions& source, const DatabaseOptions& target, std::ostream& out)
        : source_(hold_source(source)), is_sqlite_(source.url.starts_with("sqlite:")), target_(target), out_(out) {}

    std::int64_t run() {
        const auto target = target_.identity();
        if (source_->identity() == target) throw std::runtime_error("the source is the configured store");
        out_ << "the target is " << target << '\n';
        marker_ = "moved to " + target;
        const auto marker =
            source_->text(fmt::format("SELECT name FROM schema_migrations WHERE version = {}", moved_schema_version));
        if (!marker.empty() && marker != marker_) {
            throw std::runtime_error(fmt::format(
                "the source was already {}; a second target would deliver its queued requests again", marker));
        }
        // The log secret identifies a source, and also its backups.
        source_secret_ = source_->text("SELECT secret FROM log_secret");
        base::Sha256 hash;
        hash.update(source_secret_);
        const auto id = base::to_hex(hash.finish());
        const auto contents =
            fmt::format("{} {}", source_->count_rows("records"),
                        std::ranges::max(source_->in_each_partition("SELECT max(lease_until_ms) FROM records")));
        if (target_.number(fmt::format("INSERT INTO imports VALUES ('{}', '{}', 0) ON CONFLICT DO NOTHING RETURNING 1",
                                       id, contents)) == 0)
            return report_earlier_import(id, contents);
        target_secret_ = target_.text("SELECT secret FROM log_secret");
        if (target_secret_ == source_secret_) throw std::runtime_error("the source is a copy of the configured store");
        require_stopped_target();

        if (std::ranges::max(target_.in_each_partition("SELECT 1 FROM records LIMIT 1")) == 0) {
            target_.run("UPDATE log_secret SET secret = $1", source_secret_.c_str(), [](const ImportRow&) {});
        } else {
            out_ << "the target already has records, so the copied records get new IDs in logs and error responses\n";
        }
        compare_clocks();
        // Without these settings, the verification of each batch could scan the whole table.
        target_.text(
            "SET LOCAL enable_hashjoin = off; SET LOCAL enable_mergejoin = off; SET LOCAL enable_seqscan = off");
        for (const auto& table : import_tables) copy(table);
        require_stopped_target();  // An instance may have started since.
        // The conversion from JSON cannot distinguish the JSON value null from a missing value.
        target_.in_each_partition(
            "UPDATE records SET checkpoint_state = 'null' "
            "WHERE checkpoint_name IS NOT NULL AND checkpoint_state IS NULL");
        target_.text(fmt::format("UPDATE imports SET conflicts = {} WHERE source = '{}'", conflicts_.size(), id));

        // The source commits first, so that no failure leaves a queued request deliverable from both stores.
        try {
            commit_marker();
            target_.text("COMMIT");
        } catch (const std::runtime_error& error) {
            throw std::runtime_error(fmt::format(
                "the copy may not be committed; run this command again before any instance starts: {}", error.what()));
        }
        out_ << "the copy is verified and committed; instances now refuse the source\n";
        return std::ssize(conflicts_);
    }

 private:
    /// Instances compare their routes with the stored settings when they start or reload. A running instance with
    /// another scope would not find the copied records, and would execute their retries again.
    void require_stopped_target() {
        if (!target_.has_instances()) return;
        throw std::runtime_error("the target is in use; stop its instances, and wait 15 seconds");
    }

    /// Makes instances refuse the source, and makes this command refuse any other target for it.
    void commit_marker() {
        source_->text(fmt::format("INSERT INTO schema_migrations VALUES ({}, '{}', {}) ON CONFLICT DO NOTHING",
                                  moved_schema_version, marker_,
                                  is_sqlite_ ? std::to_string(source_->now_ms()) : "now()"));
        if (!is_sqlite_ && source_->number("SELECT cardinality(partition_schemas())") > 0) {
            source_->in_each_partition(
                fmt::format("INSERT INTO schema_migrations VALUES ({}) ON CONFLICT DO NOTHING", moved_schema_version));
        }
        source_->text("COMMIT");
    }

    /// A second copy would restore the records that were released and the requests that were delivered since the first.
    std::int64_t report_earlier_import(const std::string& id, const std::string& contents) {
        if (target_.text(fmt::format("SELECT contents FROM imports WHERE source = '{}'", id)) != contents)
            throw std::runtime_error("the target has a different version of this source; use an empty target");
        commit_marker();  // The earlier import may have read a backup of this source.
        out_ << "the copy was committed earlier, so the target is unchanged; instances now refuse the source\n";
        return target_.number(fmt::format("SELECT conflicts FROM imports WHERE source = '{}'", id));
    }

    /// Deadlines are only ever postponed, which is safe whichever clock is wrong. Creation times must not change,
    /// because ciphertexts and derived keys depend on them.
    void compare_clocks() {
        now_ms_ = target_.now_ms();
        const auto ahead_ms = now_ms_ - source_->now_ms();
        if (ahead_ms >= clock_difference_min_ms) {
            delay_ms_ = ahead_ms;
            out_ << fmt::format("the target's clock is {} s ahead; deadlines move by that time\n", ahead_ms / 1000);
        } else if (-ahead_ms >= clock_difference_min_ms) {
            out_ << fmt::format("the target's clock is {} s behind; expiry and deliveries are late by that time\n",
                                -ahead_ms / 1000);
        }
    }

    std::string select_sql(const ImportTable& table) const {
        std::string sql = "SELECT *";
        for (const auto id : table.ids) {
            if (is_sqlite_ && !id.empty())
                sql += fmt::format(", CAST(substr({0}, 1, 3) || substr({0}, 9, 12) AS BLOB) AS {0}", id);
        }
        for (const auto deadline : table.deadlines) {
            if (!deadline.empty()) sql += fmt::format(", {0} + {1} AS {0}", deadline, delay_ms_);
        }
        return fmt::format("{} FROM {}", sql, is_sqlite_ ? table.sqlite_rows : table.name);
    }

    /// Returns false for a row that belongs to a conflicting record. Throws if the target cannot store the row.
    bool admit(const ImportTable& table, const ImportRow& row) {
        if (const auto state = row.find("checkpoint_state"); state != row.end() && has_json_nul(state->second)) {
            throw std::runtime_error(
                fmt::format("the checkpoint of record {} of route '{}' contains U+0000, which PostgreSQL cannot store; "
                            "replace the checkpoint, or let the record expire",
                            imported_log_id(row, source_secret_), row.at("route")));
        }
        const auto id = row.find("id");
        const auto conflict = id == row.end() ? conflicts_.end() : conflicts_.find(id->second);
        if (conflict == conflicts_.end()) return true;
        if (table.name == "requests") {
            const bool is_dead_letter = row.at("dead_letter") == (is_sqlite_ ? "1" : "t");
            out_ << fmt::format("conflict: the source's {} for record {} is not copied and will not be delivered\n",
                                is_dead_letter ? "dead letter" : "queued request", conflict->second);
        }
        return false;
    }

    /// Returns the target's partition for a row. A table without IDs is in the main schema, which every partition sees.
    std::size_t target_partition(const ImportTable& table, const ImportRow& row) const {
        if (table.ids.front().empty() || target_.partition_count() == 1) return 0;
        const auto digits = row.at(std::string(table.ids.front())).substr(2);
        const auto id = base::from_hex<std::array<std::uint8_t, short_id_scope_bytes + short_id_hash_bytes>>(digits);
        if (!id) throw std::runtime_error(fmt::format("the source is damaged: an ID in {} is invalid", table.name));
        return partition_of(expand_short_id({reinterpret_cast<const char*>(id->data()), id->size()}),
                            target_.partition_count());
    }

    void copy(const ImportTable& table) {
        const bool is_partitioned = !table.ids.front().empty();
        const auto total = is_partitioned ? source_->count_rows(table.name)
                                          : source_->number(fmt::format("SELECT count(*) FROM {}", table.name));
        std::int64_t done = 0;
        auto reported_at = base::SteadyClock::now();
        std::vector<std::string> batches(target_.partition_count());
        const auto flush = [&](std::size_t partition) {
            if (batches[partition].empty()) return;
            target_.use_partition(partition);
            write(table, std::exchange(batches[partition], {}) + ']');
            target_.use_partition(std::nullopt);
        };
        const auto add_row = [&](const ImportRow& row) {
            ++done;
            if (!admit(table, row)) return;
            const auto partition = target_partition(table, row);
            auto& batch = batches[partition];
            batch += batch.empty() ? "[" : ",";
            char separator = '{';
            for (const auto& [name, value] : row) {
                batch += fmt::format("{}\"{}\":", std::exchange(separator, ','), name);
                batch += name == "checkpoint_state" ? value : boost::json::serialize(boost::json::string_view(value));
            }
            batch += '}';
            if (batch.size() < import_batch_bytes) return;
            flush(partition);
            if (base::SteadyClock::now() - reported_at < std::chrono::seconds(1)) return;
            reported_at = base::SteadyClock::now();
            out_ << fmt::format("{}: {} of {}\n", table.name, done, total) << std::flush;
        };
        for (std::size_t partition = 0; partition < (is_partitioned ? source_->partition_count() : 1); ++partition) {
            source_->use_partition(partition);
            source_->run(select_sql(table), add_row);
        }
        source_->use_partition(std::nullopt);
        for (std::size_t partition = 0; partition < batches.size(); ++partition) flush(partition);
        if (done != total)
            throw std::runtime_error(fmt::format("the source is damaged: read {} of {} {}", done, total, table.name));
        out_ << fmt::format("{}: {} of {}\n", table.name, done, total) << std::flush;
    }

    /// Deletes the expired records of the target that have the keys of `rows`, a JSON array of records. A tombstone
    /// stays if the source's record has expired too.
    void delete_expired(const std::string& rows) {
        std::vector<ImportRow> expired;
        target_.run(
            "SELECT encode(t.id, 'hex') AS id, t.created_ms "
            "FROM json_to_recordset($1) AS given (id bytea, state text, expires_ms bigint) "
            "JOIN record_status t ON t.id = given.id WHERE t.effective_state IS NULL OR "
            "(t.effective_state = 'tombstone' AND (given.state IN ('in_flight', 'unknown') OR "
            "given.expires_ms > now_ms()))",
            rows.c_str(), [&](ImportRow row) { expired.push_back(std::move(row)); });
        for (const auto& row : expired) {
            target_.text(
                fmt::format("DELETE FROM records WHERE {0}; DELETE FROM responses WHERE {0} AND created_ms = {1};"
                            "DELETE FROM chunks WHERE {0}; DELETE FROM requests WHERE {0}",
                            fmt::format("id = decode('{}', 'hex')", row.at("id")), row.at("created_ms")));
        }
    }

    /// Inserts a JSON array of rows and compares the table with them. Of a merged table, only the keys are compared.
    void write(const ImportTable& table, const std::string& rows) {
        if (table.name == "records") delete_expired(rows);
        const auto given = fmt::format("json_populate_recordset(NULL::{}, $1)", table.name);
        const auto on_conflict = table.merge.empty()
                                     ? "NOTHING"
                                     : "UPDATE SET " + fmt::format(fmt::runtime(table.merge), fmt::arg("now", now_ms_));
        target_.run(fmt::format("INSERT INTO {} AS t SELECT * FROM {} ON CONFLICT ({}) DO {}", table.name, given,
                                table.key, on_conflict),
                    rows.c_str(), [](const ImportRow&) {});
        const auto differences = fmt::format(
            "WITH given AS MATERIALIZED (SELECT * FROM {0}) SELECT {1} FROM given "
            "EXCEPT SELECT {1} FROM {2} WHERE ({3}) IN (SELECT {3} FROM given)",
            given, table.merge.empty() ? "*" : table.key, table.name, table.key);
        target_.run(differences, rows.c_str(), [&](ImportRow row) {
            if (table.name != "records")
                throw std::runtime_error(fmt::format("verification of the table {} failed", table.name));
            const auto& log_id = conflicts_[row["id"]] = imported_log_id(row, target_secret_);
            out_ << fmt::format("conflict: the target keeps its record {} of route '{}'; the source's state is {}\n",
                                log_id, row["route"], row["state"]);
        });
    }

    const std::unique_ptr<ImportTransaction> source_;
    const bool is_sqlite_;
    PgImportTransaction target_;
    std::ostream& out_;
    std::string marker_;  ///< The name of the source's row with moved_schema_version.
    std::string source_secret_;
    std::string target_secret_;
    std::int64_t now_ms_ = 0;
    std::int64_t delay_ms_ = 0;
    /// The target's log IDs by short ID. The responses, chunks and requests of these records are left out too.
    std::unordered_map<std::string, std::string> conflicts_;
};

}  // namespace

std::int64_t import_store(const DatabaseOptions& source, const DatabaseOptions& target, std::ostream& out) {
    return Import(source, target, out).run();
}

}  // namespace oncegate::store
