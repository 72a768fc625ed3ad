// What the program says to a database that spreads one table over many machines (deploy/distributed), held against what
// Citus, YugabyteDB and CockroachDB refuse. deploy/distributed/README.md says where each rule comes from.
#include <re2/re2.h>

#include <algorithm>
#include <fstream>

#include "support/catch.hpp"
#include "support/store/pg_data_path.hpp"

namespace oncegate::store::postgres_distributed_test {
namespace {

/// The statements that a statement is made of: one for each name in its WITH clause, and at last the one they serve.
std::vector<std::string> parts_of(const std::string& sql) {
    if (!sql.starts_with("WITH ")) return {sql};
    std::vector<std::string> parts;
    std::size_t begin = 0;
    int depth = 0;
    for (std::size_t at = 0; at < sql.size(); ++at) {
        if (sql[at] == '(' && depth++ == 0) begin = at + 1;
        if (sql[at] != ')' || --depth > 0) continue;
        parts.push_back(sql.substr(begin, at - begin));
        if (sql[at + 1] == ',') continue;
        parts.push_back(sql.substr(at + 2));
        break;
    }
    return parts;
}

bool changes_rows(const std::string& part) {
    return part.starts_with("INSERT INTO ") || part.starts_with("UPDATE ") || part.starts_with("DELETE FROM ");
}

/// The table that a changing statement changes.
std::string table_in(const std::string& part) {
    std::string table;
    REQUIRE(RE2::PartialMatch(part, R"re(^(?:INSERT INTO|UPDATE|DELETE FROM) "oncegate"\.(\w+))re", &table));
    return table;
}

std::vector<test::DataPathStatement> statements() {
    static StatementCache views{SchemaOptions{}};
    views.learn(PartitionSet{1, 0, {}, 1});
    return test::data_path_of(views, 2);
}

TEST_CASE("a distributed database is asked for nothing that it refuses") {
    struct Refusal {
        const char* what;
        const char* pattern;
    };
    const auto [what, pattern] = GENERATE(values<Refusal>({
        {"an advisory lock", R"(advisory)"},
        {"a notification", R"(\b(LISTEN|UNLISTEN|NOTIFY)\b|pg_notify)"},
        {"a temporary table", R"(\bTEMP(ORARY)?\b|\bCREATE\b)"},
        {"a row's place in one machine's file", R"(\b(ctid|tableoid|xmin|xmax|cmin|cmax)\b|pg_relation_size)"},
        {"a sample of pages", R"(\bTABLESAMPLE\b)"},
        {"a lock on rows or tables", R"(\bFOR (NO KEY )?UPDATE\b|\bFOR (KEY )?SHARE\b|\bLOCK\b)"},
        {"a function of the schema, which is PL/pgSQL", R"re("oncegate"\.\w+\()re"},
        {"a row constructor in SET", R"(= ROW\()"},
        {"an element of an array in SET", R"(\bSET [^()]*= \(\$)"},
    }));
    const RE2 refused(std::string("(?i)") + pattern);
    for (const auto& [name, query, access] : statements()) {
        INFO(name << " asks for " << what << ": " << *query.sql);
        CHECK_FALSE(RE2::PartialMatch(*query.sql, refused));
    }
}

TEST_CASE("every change in a distributed database names the records that it changes") {
    // What a record has lies on the machine that its id says.
    const RE2 by_id(R"((^INSERT INTO .* \((\w+, )*id\b)|(\bWHERE .*\b\w+\.id = (\w+\.\w|ANY \()))");
    std::size_t changes = 0;
    for (const auto& [name, query, access] : statements()) {
        for (const auto& part : parts_of(*query.sql)) {
            if (!changes_rows(part)) continue;
            ++changes;
            INFO(name << ": " << part);
            CHECK(RE2::PartialMatch(part, by_id));
        }
    }
    CHECK(changes >= 15);
}

TEST_CASE("every change within a WITH clause returns something") {
    for (const auto& [name, query, access] : statements()) {
        auto parts = parts_of(*query.sql);
        parts.pop_back();
        for (const auto& part : parts) {
            INFO(name << ": " << part);
            CHECK((!changes_rows(part) || part.find(" RETURNING ") != std::string::npos));
        }
    }
}

TEST_CASE("no change moves a time of its rows by an interval") {
    // PostgreSQL calls that stable, not immutable: it may depend on the session's time zone.
    const RE2 moved(R"(\b\w\.\w+ [+-] [^,<>=]*\binterval\b)");
    for (const auto& [name, query, access] : statements()) {
        for (auto part : parts_of(*query.sql)) {
            if (part.starts_with("INSERT INTO ")) part.erase(0, part.find(" DO UPDATE SET "));
            if (!changes_rows(part) && !part.starts_with(" DO UPDATE SET ")) continue;
            INFO(name << ": " << part);
            CHECK_FALSE(RE2::PartialMatch(part, moved));
        }
    }
}

TEST_CASE("removal alone changes one table twice in a statement") {
    // CockroachDB has to be told that this is meant (deploy/distributed/cockroachdb.sql).
    for (const auto& [name, query, access] : statements()) {
        std::vector<std::string> tables;
        for (const auto& part : parts_of(*query.sql))
            if (changes_rows(part)) tables.push_back(table_in(part));
        std::sort(tables.begin(), tables.end());
        INFO(name);
        CHECK((std::adjacent_find(tables.begin(), tables.end()) != tables.end()) == (name == "reap"));
    }
}

TEST_CASE("the tables for a distributed database are keyed by the record's id") {
    std::ifstream file(ONCEGATE_SOURCE_DIR "/deploy/distributed/tables.sql");
    const std::string sql(std::istreambuf_iterator<char>(file), {});
    CHECK_FALSE(RE2::PartialMatch(sql, R"(\b(FUNCTION|TRIGGER|SERIAL|SEQUENCE|DO)\b)"));
    re2::StringPiece rest(sql);
    std::string name;
    std::string columns;
    std::size_t distributed = 0;
    while (RE2::FindAndConsume(&rest, R"(CREATE TABLE (\w+) \(([^;]*)\);)", &name, &columns)) {
        const bool is_everywhere = name == "schema_migrations" || name == "generations" || name == "log_secret";
        if (is_everywhere) continue;    // a few rows
        if (name == "turns") continue;  // of entities, not of records
        ++distributed;
        INFO(name);
        CHECK(RE2::PartialMatch(columns, R"(\bid +bytea +NOT NULL PRIMARY KEY|PRIMARY KEY \(id\b)"));
    }
    CHECK(distributed == 6);
    // YugabyteDB spreads an index by a hash of its first column unless told to keep it in order.
    rest = re2::StringPiece(sql);
    while (RE2::FindAndConsume(&rest, R"(CREATE INDEX [^;]*\((\w+(?: ASC)?)\);)", &columns))
        CHECK(columns.ends_with(" ASC"));
}

}  // namespace
}  // namespace oncegate::store::postgres_distributed_test
