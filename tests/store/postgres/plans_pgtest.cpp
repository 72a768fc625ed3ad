// However many records there are, each statement finds its own by an index: what a real PostgreSQL plans for the very
// texts that the program sends, with their types. A plan that scans a table fails here, not in the tenth million.
#include <re2/re2.h>

#include <sstream>

#include "store/postgres/client/handles.hpp"
#include "support/catch.hpp"
#include "support/store/pg_data_path.hpp"
#include "support/store/postgres_server.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::postgres_plans_pgtest {
namespace {

/// Asks for plans as the program's prepared statements get them: for any values, or for those of one batch.
class Planner {
 public:
    explicit Planner(const std::string& url) : connection_(PQconnectdb(url.c_str())) {
        // Which plan is chosen must not depend on what the machine's disk or memory are set to be.
        ask("SET random_page_cost = 4; SET effective_cache_size = '4GB'; SET jit = off");
    }

    std::string for_any_values(const store::PgQuery& query) {
        const auto types = types_of(query);
        const store::PgResult prepared(PQprepare(connection_.get(), "statement", query.sql->c_str(),
                                                 static_cast<int>(types.size()), types.data()));
        INFO(PQresultErrorMessage(prepared.get()));
        REQUIRE(PQresultStatus(prepared.get()) == PGRES_COMMAND_OK);
        std::string nulls;
        for (std::size_t index = 0; index < types.size(); ++index) nulls += nulls.empty() ? "(NULL" : ", NULL";
        if (!nulls.empty()) nulls += ")";
        ask("SET plan_cache_mode = force_generic_plan");
        auto plan = ask("EXPLAIN (COSTS OFF) EXECUTE statement " + nulls);
        ask("DEALLOCATE statement");
        return plan;
    }

    std::string for_these_values(const store::PgQuery& query) {
        const auto types = types_of(query);
        std::vector<const char*> values;
        std::vector<int> lengths;
        for (const auto& value : query.values) {
            values.push_back(value.data());
            lengths.push_back(static_cast<int>(value.size()));
        }
        const std::vector<int> binary(types.size(), 1);
        const auto text = "EXPLAIN (COSTS OFF) " + *query.sql;
        return read(store::PgResult(PQexecParams(connection_.get(), text.c_str(), static_cast<int>(types.size()),
                                                 types.data(), values.data(), lengths.data(), binary.data(), 0)));
    }

 private:
    static std::vector<Oid> types_of(const store::PgQuery& query) {
        std::vector<Oid> types;
        for (const auto type : query.types) types.push_back(static_cast<Oid>(type));
        return types;
    }

    std::string ask(const std::string& sql) { return read(store::PgResult(PQexec(connection_.get(), sql.c_str()))); }

    static std::string read(const store::PgResult& result) {
        INFO(PQresultErrorMessage(result.get()));
        const auto status = PQresultStatus(result.get());
        REQUIRE((status == PGRES_TUPLES_OK || status == PGRES_COMMAND_OK));
        std::string text;
        for (int row = 0; row < PQntuples(result.get()); ++row) text.append(PQgetvalue(result.get(), row, 0)) += '\n';
        return text;
    }

    store::PgConn connection_;
};

/// The ways of this plan to tables that grow with the records, each with the lines of its conditions.
std::vector<std::pair<std::string, std::string>> scans_in(const std::string& plan) {
    static const RE2 way(
        "([A-Z][A-Za-z ]* Scan)(?: Backward)?(?: using \\S+)? on (?:records_[012]|responses_[012]|chunks|withdrawn)(?: "
        "|$)");
    std::vector<std::pair<std::string, std::string>> found;
    std::istringstream lines(plan);
    bool inside = false;
    for (std::string line; std::getline(lines, line);) {
        std::string scan;
        if (RE2::PartialMatch(line, way, &scan)) {
            found.emplace_back(scan, "");
            inside = true;
        } else if (line.find("->") != std::string::npos) {
            inside = false;
        } else if (inside) {
            found.back().second += line;
        }
    }
    return found;
}

bool is_allowed(const std::string& scan, const std::string& conditions, Access access) {
    if (scan == "Index Scan" || scan == "Index Only Scan") return conditions.find("Index Cond") != std::string::npos;
    if (scan == "Bitmap Heap Scan" || scan == "Tid Scan") return true;
    if (scan == "Tid Range Scan") return access == Access::by_pages;
    if (scan == "Sample Scan") return access == Access::by_sample;
    return false;
}

/// What is wrong with a statement's plan; empty when nothing is.
std::string fault_in(const std::string& plan, Access access) {
    bool walks = access == Access::by_index;
    for (const auto& [scan, conditions] : scans_in(plan)) {
        if (!is_allowed(scan, conditions, access)) return scan;
        walks = walks || scan == "Tid Range Scan" || scan == "Sample Scan";
    }
    return walks ? "" : "no walk at all";
}

/// The faulty plans of all statements, by the statements' names.
std::string faults(Planner& planner, const store::StatementCache& views) {
    std::string text;
    for (const std::size_t operations : {1U, 128U}) {
        for (const auto& [name, query, access] : data_path_of(views, operations)) {
            for (const auto& plan : {planner.for_any_values(query), planner.for_these_values(query)})
                if (const auto fault = fault_in(plan, access); !fault.empty())
                    text.append(name).append(": ").append(fault).append("\n").append(plan).append("\n");
        }
    }
    return text;
}

constexpr int records_in_a_slot = 50'000;

/// Puts many records with their responses, pieces and notes of withdrawals into a slot.
void fill(const std::string& schema, int slot) {
    const auto place = std::to_string(slot);
    const auto key = "sha256(('" + place + "/' || n)::bytea)";
    const auto owner = "substr(sha256(('owner" + place + "/' || n)::bytea), 1, 16)";
    const auto many = " FROM generate_series(1, " + std::to_string(records_in_a_slot) + ") n";
    PostgresServer::shared().query(
        "SET search_path TO " + schema + "; INSERT INTO records_" + place +
        " SELECT now(), now(), now() + interval '1 day', now() + interval '1 day', now() + n * interval '1 second',"
        " now(), 200, 1, 0, CASE WHEN n % 100 = 0 THEN 0 ELSE 2 END, " +
        key + ", " + owner + ", sha256('request'), 'payments', ''" + many + "; INSERT INTO responses_" + place +
        " (owner, id, head, body) SELECT " + owner + ", " + key +
        ", sha256('head'), convert_to(repeat('x', 200), 'UTF8')" + many + "; INSERT INTO chunks SELECT " + key + ", " +
        owner + ", 0, sha256('piece'), now() + n * interval '1 second'" + many + "; INSERT INTO withdrawn SELECT " +
        key + ", now() - n * interval '1 second', ''" + many);
}

void check_plans(const std::string& schema, const store::StatementCache& views) {
    Planner planner(PostgresServer::shared().url());
    // Each generation begins with tables of which nobody has counted the rows yet; one slot does so once.
    if (views.latest()->partitions.rotates()) CHECK(faults(planner, views) == "");
    PostgresServer::shared().query("ANALYZE");
    CHECK(faults(planner, views) == "");

    // The test would see it: here the records of the first slot have lost their index.
    PostgresServer::shared().query("ALTER TABLE " + schema + ".records_0 DROP CONSTRAINT records_0_pkey");
    const auto statements = data_path_of(views, 1);
    const auto lookup = std::find_if(statements.begin(), statements.end(),
                                     [](const DataPathStatement& one) { return one.name == "lookup"; });
    CHECK(fault_in(planner.for_any_values(lookup->query), lookup->access) == "Seq Scan");
}

TEST_CASE("no statement scans a table of records with three generations in it") {
    const auto sut = make_store(Kind::postgres);
    for (int slot = 0; slot < 3; ++slot) {
        fill(sut->schema(), slot);
        if (slot < 2)
            PostgresServer::shared().query("SELECT " + sut->schema() + ".turn_generation(" + std::to_string(slot + 1) +
                                           ", now())");
    }
    store::StatementCache views(store::SchemaOptions{sut->schema(), "clock_timestamp()"});
    views.learn(store::PartitionSet{3, 2, {1, 0}, 8});
    check_plans(sut->schema(), views);
}

TEST_CASE("no statement scans a table of records where there is one slot") {
    const auto sut = make_store(Kind::distributed);
    fill(sut->schema(), 0);
    store::StatementCache views(store::SchemaOptions{sut->schema(), "clock_timestamp()"});
    views.learn(store::PartitionSet{1, 0, {}, 1});
    check_plans(sut->schema(), views);
}

}  // namespace
}  // namespace oncegate::test::postgres_plans_pgtest
