#pragma once
// One blocking write transaction on a store whose instances are stopped, for `oncegate migrate --from`.

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <span>
#include <stdexcept>
#include <string>
#include <string_view>
#include <type_traits>
#include <vector>

#include "store/backend.hpp"
#include "store/migrations.hpp"
#include "store/postgres/blocking.hpp"
#include "store/sqlite/schema.hpp"

namespace oncegate::store {

/// The columns that are not null, by name and in PostgreSQL's text format. Of two columns with one name, the last wins.
using TextRow = std::map<std::string, std::string>;
using TextRowVisitor = std::function<void(TextRow)>;

/// Returns the value of `result`, or throws its message as a std::runtime_error.
template <class T, class E>
T value_or_throw(Result<T, E> result) {
    if constexpr (std::is_same_v<E, StoreError>) {
        if (!result) throw std::runtime_error(result.error().detail);
    } else {
        if (!result) throw std::runtime_error(result.error().message);
    }
    if constexpr (!std::is_void_v<T>) return std::move(*result);
}

/// Returns the ID that the store with the log secret `secret` shows for a row with the column `full_id`.
std::string log_id_of(const TextRow& record, const std::string& secret);

/// A write transaction on a store. The caller ends it with the statement COMMIT, and the destructor rolls it back. All
/// functions throw std::runtime_error on error. A constructor also throws unless the schema is the current one.
class OfflineTransaction {
 public:
    virtual ~OfflineTransaction() = default;
    /// Runs a statement, and passes each row of its result to `visit`.
    virtual void run(const std::string& sql, const TextRowVisitor& visit) = 0;
    /// Returns the store's time in milliseconds since the Unix epoch.
    virtual std::int64_t now_ms() = 0;
    /// Returns a description that distinguishes this store from all others. The log secret is unsuitable, because an
    /// empty target adopts that of its source.
    virtual std::string identity() = 0;
    /// Returns the number of partitions, which is 1 unless the store is on a Citus cluster.
    virtual std::size_t partition_count() const { return 1; }
    /// Makes the following statements use the tables of a partition, or those of the main schema for nullopt.
    virtual void use_partition(Partition) {}

    /// Runs a statement in each partition, and returns its results as numbers.
    std::vector<std::int64_t> in_each_partition(const std::string& sql);
    /// Counts the rows of a table in all partitions.
    std::int64_t count_rows(std::string_view table);
    /// Runs a statement and returns the only column of its last row, or an empty string.
    std::string text(const std::string& sql);
    /// Like text(), for an integer. Returns 0 if there is none.
    std::int64_t number(const std::string& sql);

 protected:
    void check_format(FoundSchema found, std::span<const Migration> migrations);
};

/// Holds the lock that excludes instances from the file.
class SqliteOfflineTransaction final : public OfflineTransaction {
 public:
    explicit SqliteOfflineTransaction(const DatabaseOptions& options);

    void run(const std::string& sql, const TextRowVisitor& visit) override;
    std::int64_t now_ms() override { return base::unix_time_ms(); }
    std::string identity() override { return file_.path(); }

 private:
    SqliteFile file_;
    std::optional<SqliteConnection> connection_;
};

/// Takes no lock. The caller must check has_instances() before and after it locks the tables.
class PgOfflineTransaction final : public OfflineTransaction {
 public:
    explicit PgOfflineTransaction(const DatabaseOptions& options);

    void run(const std::string& sql, const TextRowVisitor& visit) override { run(sql, nullptr, visit); }
    /// Binds `parameter` to $1 unless it is null.
    void run(const std::string& sql, const char* parameter, const TextRowVisitor& visit);
    std::int64_t now_ms() override { return number("SELECT now_ms()"); }
    /// The result needs no escaping in an SQL string.
    std::string identity() override;
    std::size_t partition_count() const override { return std::max<std::size_t>(partitions_.size(), 1); }
    void use_partition(Partition partition) override;

    /// Returns true if an instance is running, or has stopped within the last 15 seconds.
    bool has_instances();

 private:
    BlockingPg connection_;
    std::string schema_;                   ///< Quoted.
    std::vector<std::string> partitions_;  ///< Quoted.
};

}  // namespace oncegate::store
