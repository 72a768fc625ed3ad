#pragma once
// Creates PostgreSQL stores for tests. They use the shared test server, or the database at ONCEGATE_TEST_STORE_URL if
// that variable is set, for example to the coordinator of a Citus cluster.

#include <memory>
#include <string>

#include "support/store/postgres_server.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test {

/// Returns the URL of the database that holds the stores.
std::string store_url();

/// Returns store_url() with a session setting, as if it were the default of the database.
std::string store_url_with(const std::string& setting, const std::string& value);

/// Runs SQL on the database at store_url(), as described for run_sql().
std::string store_query(const std::string& sql);

/// Returns whether the database at store_url() is a Citus cluster.
bool store_is_distributed();

/// Returns a search path for statements on the tables of a store. On Citus, it selects the first partition.
inline std::string table_path(const std::string& schema) { return schema + "_p0, " + schema; }

/// A schema name that is unique across processes. The destructor drops the schema if it exists.
class TemporarySchema {
 public:
    TemporarySchema();
    ~TemporarySchema();
    TemporarySchema(const TemporarySchema&) = delete;
    TemporarySchema& operator=(const TemporarySchema&) = delete;

    const std::string& name() const { return name_; }
    /// Runs store_query() with this schema as the search path.
    std::string query(const std::string& sql) const;
    /// Opens the store in this schema without migrating it.
    std::unique_ptr<store::Database> open(const std::string& url = store_url()) const;

 private:
    std::string name_;
};

/// A database role without privileges. The destructor revokes any that it was granted and drops the role.
class TemporaryRole {
 public:
    TemporaryRole();
    ~TemporaryRole();
    TemporaryRole(const TemporaryRole&) = delete;
    TemporaryRole& operator=(const TemporaryRole&) = delete;

    const std::string& name() const { return name_; }
    /// Returns a URL whose sessions have only the privileges of this role.
    std::string url() const { return store_url_with("role", name_); }

 private:
    std::string name_;
};

/// Creates a store in a new schema.
std::unique_ptr<StoreUnderTest> make_postgres_store();

}  // namespace oncegate::test
