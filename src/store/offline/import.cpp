// Rows travel as JSON objects. PostgreSQL converts them to the column types of the target table and ignores unknown
// members, so this file names only the columns that differ between the two stores.

#include "store/offline/import.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <boost/json/serialize.hpp>
#include <boost/json/string_view.hpp>
#include <optional>
#include <stdexcept>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/clock.hpp"
#include "base/crypto/hash.hpp"
#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"
#include "store/citus/placement.hpp"
#include "store/offline/transaction.hpp"

namespace oncegate::store {
namespace {

/// The size of the JSON text at which a batch is sent.
constexpr std::size_t import_batch_bytes = 1U << 20;
/// A smaller difference between the clocks may be the latency of reading them.
constexpr std::int64_t clock_difference_min_ms = 2000;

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
     "sequence = greatest(t.sequence, excluded.sequence), expires_ms = greatest(t.expires_ms, excluded.expires_ms)"},
    // Of two holders, the later one protects the request for longer.
    {"guards",
     "id",
     "guards",
     {"id"},
     {"expires_ms"},
     "holder = excluded.holder, nonce = excluded.nonce, expires_ms = excluded.expires_ms "
     "WHERE excluded.expires_ms > t.expires_ms"},
    // The records of both stores must be found, so an instance must agree with the settings of both.
    {"routes", "id", "routes", {}, {}, "settings = (t.settings::jsonb || excluded.settings::jsonb)::text"},
};

/// Opens the source and prevents all other writes to it.
std::unique_ptr<OfflineTransaction> hold_source(const DatabaseOptions& options) {
    if (options.url.starts_with("sqlite:")) return std::make_unique<SqliteOfflineTransaction>(options);
    if (!is_postgres(options.url)) throw std::invalid_argument("the source must start with sqlite: or postgresql://");
    auto source = std::make_unique<PgOfflineTransaction>(options);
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
        if (target_.number(fmt::format("INSERT INTO imports (source, contents, conflicts) VALUES ('{}', '{}', 0) "
                                       "ON CONFLICT DO NOTHING RETURNING 1",
                                       id, contents)) == 0)
            return report_earlier_import(id, contents);
        target_secret_ = target_.text("SELECT secret FROM log_secret");
        if (target_secret_ == source_secret_) throw std::runtime_error("the source is a copy of the configured store");
        require_stopped_target();

        if (std::ranges::max(target_.in_each_partition("SELECT 1 FROM records LIMIT 1")) == 0) {
            target_.run("UPDATE log_secret SET secret = $1", source_secret_.c_str(), [](const TextRow&) {});
        } else {
            out_ << "the target already has records, so the copied records get new IDs in logs and error responses\n";
        }
        compare_clocks();
        // Without these settings, the verification of each batch could scan the whole table.
        target_.text(
            "SET LOCAL enable_hashjoin = off; SET LOCAL enable_mergejoin = off; SET LOCAL enable_seqscan = off");
        for (const auto& table : import_tables) copy(table);
        require_stopped_target();  // An instance may have started since.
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
        source_->text(
            fmt::format("INSERT INTO schema_migrations (version, name, applied_at) VALUES ({}, '{}', {}) "
                        "ON CONFLICT DO NOTHING",
                        moved_schema_version, marker_, is_sqlite_ ? std::to_string(source_->now_ms()) : "now()"));
        if (!is_sqlite_ && source_->number("SELECT cardinality(partition_schemas())") > 0) {
            source_->in_each_partition(fmt::format(
                "INSERT INTO schema_migrations (version) VALUES ({}) ON CONFLICT DO NOTHING", moved_schema_version));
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
    /// because ciphertexts depend on them.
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

    /// Returns false for a row that belongs to a conflicting record.
    bool admit(const ImportTable& table, const TextRow& row) {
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
    std::size_t target_partition(const ImportTable& table, const TextRow& row) const {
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
        const auto add_row = [&](const TextRow& row) {
            ++done;
            if (!admit(table, row)) return;
            const auto partition = target_partition(table, row);
            auto& batch = batches[partition];
            batch += batch.empty() ? "[" : ",";
            char separator = '{';
            for (const auto& [name, value] : row) {
                batch += fmt::format("{}\"{}\":", std::exchange(separator, ','), name);
                batch += boost::json::serialize(boost::json::string_view(value));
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
        std::vector<TextRow> expired;
        target_.run(
            "SELECT encode(t.id, 'hex') AS id, t.created_ms "
            "FROM json_to_recordset($1) AS given (id bytea, state text, expires_ms bigint) "
            "JOIN record_status t ON t.id = given.id WHERE t.effective_state IS NULL OR "
            "(t.effective_state = 'tombstone' AND (given.state IN ('in_flight', 'unknown') OR "
            "given.expires_ms > now_ms()))",
            rows.c_str(), [&](TextRow row) { expired.push_back(std::move(row)); });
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
        const auto on_conflict = table.merge.empty() ? "NOTHING" : "UPDATE SET " + std::string(table.merge);
        target_.run(fmt::format("INSERT INTO {} AS t SELECT * FROM {} ON CONFLICT ({}) DO {}", table.name, given,
                                table.key, on_conflict),
                    rows.c_str(), [](const TextRow&) {});
        const auto differences = fmt::format(
            "WITH given AS MATERIALIZED (SELECT * FROM {0}) SELECT {1} FROM given "
            "EXCEPT SELECT {1} FROM {2} WHERE ({3}) IN (SELECT {3} FROM given)",
            given, table.merge.empty() ? "*" : table.key, table.name, table.key);
        target_.run(differences, rows.c_str(), [&](TextRow row) {
            if (table.name != "records")
                throw std::runtime_error(fmt::format("verification of the table {} failed", table.name));
            const auto& log_id = conflicts_[row["id"]] = log_id_of(row, target_secret_);
            out_ << fmt::format("conflict: the target keeps its record {} of route '{}'; the source's state is {}\n",
                                log_id, row["route"], row["state"]);
        });
    }

    const std::unique_ptr<OfflineTransaction> source_;
    const bool is_sqlite_;
    PgOfflineTransaction target_;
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
