// Checks the SQL for distributed databases against the restrictions of Citus, YugabyteDB and CockroachDB.
// deploy/distributed/README.md gives the source of each restriction.
#include <re2/re2.h>

#include <algorithm>
#include <fstream>

#include "support/catch.hpp"
#include "support/store/pg_data_path.hpp"

namespace oncegate::store::postgres_distributed_test {
namespace {

/// Splits a statement into the bodies of its common table expressions, followed by the main statement.
std::vector<std::string> split_ctes(const std::string& sql) {
    if (!sql.starts_with("WITH ")) return {sql};
    std::vector<std::string> parts;
    std::size_t begin = 0;
    int depth = 0;
    for (std::size_t index = 0; index < sql.size(); ++index) {
        if (sql[index] == '(' && depth++ == 0) begin = index + 1;
        if (sql[index] != ')' || --depth > 0) continue;
        parts.push_back(sql.substr(begin, index - begin));
        if (sql[index + 1] == ',') continue;
        parts.push_back(sql.substr(index + 2));
        break;
    }
    return parts;
}

bool is_write(const std::string& part) {
    return part.starts_with("INSERT INTO ") || part.starts_with("UPDATE ") || part.starts_with("DELETE FROM ");
}

/// Returns the table that an INSERT, UPDATE or DELETE modifies.
std::string target_table(const std::string& part) {
    std::string table;
    REQUIRE(RE2::PartialMatch(part, R"re(^(?:INSERT INTO|UPDATE|DELETE FROM) "oncegate"\.(\w+))re", &table));
    return table;
}

std::vector<test::DataPathStatement> statements() {
    static StatementCache cache{SchemaOptions{}};
    cache.update(PartitionSet{1, 0, {}, 1});
    return test::data_path_statements(cache, 2);
}

TEST_CASE("statements for distributed databases use no unsupported features") {
    struct UnsupportedFeature {
        const char* feature;
        const char* pattern;
    };
    const auto [feature, pattern] = GENERATE(values<UnsupportedFeature>({
        {"an advisory lock", R"(advisory)"},
        {"a notification", R"(\b(LISTEN|UNLISTEN|NOTIFY)\b|pg_notify)"},
        {"a temporary table", R"(\bTEMP(ORARY)?\b|\bCREATE\b)"},
        {"physical storage details", R"(\b(ctid|tableoid|xmin|xmax|cmin|cmax)\b|pg_relation_size)"},
        {"table sampling", R"(\bTABLESAMPLE\b)"},
        {"an explicit row or table lock", R"(\bFOR (NO KEY )?UPDATE\b|\bFOR (KEY )?SHARE\b|\bLOCK\b)"},
        {"a PL/pgSQL function", R"re("oncegate"\.\w+\()re"},
        {"a row constructor in SET", R"(= ROW\()"},
        {"an array element in SET", R"(\bSET [^()]*= \(\$)"},
    }));
    const RE2 unsupported(std::string("(?i)") + pattern);
    for (const auto& [name, query, access] : statements()) {
        INFO(name << " uses " << feature << ": " << *query.sql);
        CHECK_FALSE(RE2::PartialMatch(*query.sql, unsupported));
    }
}

TEST_CASE("every write to a distributed database specifies the record IDs") {
    // The record ID is the shard key for all of a record's data.
    const RE2 by_id(R"((^INSERT INTO .* \((\w+, )*id\b)|(\bWHERE .*\b\w+\.id = (\w+\.\w|ANY \()))");
    std::size_t writes = 0;
    for (const auto& [name, query, access] : statements()) {
        for (const auto& part : split_ctes(*query.sql)) {
            if (!is_write(part)) continue;
            ++writes;
            INFO(name << ": " << part);
            CHECK(RE2::PartialMatch(part, by_id));
        }
    }
    CHECK(writes >= 15);
}

TEST_CASE("every write in a WITH clause has a RETURNING clause") {
    for (const auto& [name, query, access] : statements()) {
        auto parts = split_ctes(*query.sql);
        parts.pop_back();
        for (const auto& part : parts) {
            INFO(name << ": " << part);
            CHECK((!is_write(part) || part.find(" RETURNING ") != std::string::npos));
        }
    }
}

TEST_CASE("no write applies interval arithmetic to a timestamp column") {
    // Citus allows a write to apply only IMMUTABLE functions to columns. Adding an interval to a timestamp is not
    // IMMUTABLE, because the result can depend on the session's time zone.
    const RE2 interval_arithmetic(R"(\b\w\.\w+ [+-] [^,<>=]*\binterval\b)");
    for (const auto& [name, query, access] : statements()) {
        for (auto part : split_ctes(*query.sql)) {
            if (part.starts_with("INSERT INTO ")) part.erase(0, part.find(" DO UPDATE SET "));
            if (!is_write(part) && !part.starts_with(" DO UPDATE SET ")) continue;
            INFO(name << ": " << part);
            CHECK_FALSE(RE2::PartialMatch(part, interval_arithmetic));
        }
    }
}

TEST_CASE("only the statement that cleans up expired records modifies the same table twice") {
    // By default, CockroachDB rejects a statement that modifies a table twice. deploy/distributed/cockroachdb.sql lifts
    // that restriction for the sake of the cleanup statement.
    for (const auto& [name, query, access] : statements()) {
        std::vector<std::string> tables;
        for (const auto& part : split_ctes(*query.sql))
            if (is_write(part)) tables.push_back(target_table(part));
        std::sort(tables.begin(), tables.end());
        INFO(name);
        CHECK((std::adjacent_find(tables.begin(), tables.end()) != tables.end()) == (name == "reap"));
    }
}

TEST_CASE("distributed tables are keyed by record ID") {
    std::ifstream file(ONCEGATE_SOURCE_DIR "/deploy/distributed/tables.sql");
    const std::string sql(std::istreambuf_iterator<char>(file), {});
    CHECK_FALSE(RE2::PartialMatch(sql, R"(\b(FUNCTION|TRIGGER|SERIAL|SEQUENCE|DO)\b)"));
    re2::StringPiece rest(sql);
    std::string name;
    std::string columns;
    std::size_t distributed = 0;
    while (RE2::FindAndConsume(&rest, R"(CREATE TABLE (\w+) \(([^;]*)\);)", &name, &columns)) {
        const bool is_replicated = name == "schema_migrations" || name == "generations" || name == "log_secret";
        if (is_replicated) continue;  // these tables have only a few rows
        // `turns` holds the locks for ordered delivery, so its primary key is an entity ID instead of a record ID.
        if (name == "turns") continue;
        ++distributed;
        INFO(name);
        CHECK(RE2::PartialMatch(columns, R"(\bid +bytea +NOT NULL PRIMARY KEY|PRIMARY KEY \(id\b)"));
    }
    CHECK(distributed == 6);
    // YugabyteDB hash-shards an index on its first column unless a sort order is specified.
    rest = re2::StringPiece(sql);
    while (RE2::FindAndConsume(&rest, R"(CREATE INDEX [^;]*\((\w+(?: ASC)?)\);)", &columns))
        CHECK(columns.ends_with(" ASC"));
}

}  // namespace
}  // namespace oncegate::store::postgres_distributed_test
