// Checks PostgreSQL's query plans for the exact statements and parameter types that the proxy sends. An unintended
// table scan would otherwise become apparent only with millions of records.
#include <re2/re2.h>

#include <sstream>

#include "store/postgres/client/handles.hpp"
#include "support/catch.hpp"
#include "support/store/pg_data_path.hpp"
#include "support/store/postgres_server.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::postgres_plans_pgtest {
namespace {

/// Runs EXPLAIN for both kinds of plan that a prepared statement can use: generic and custom.
class Planner {
 public:
    explicit Planner(const std::string& url) : connection_(PQconnectdb(url.c_str())) {
        // Fix the cost settings, so that the plans do not depend on the server's configuration.
        execute("SET random_page_cost = 4; SET effective_cache_size = '4GB'; SET jit = off");
    }

    std::string generic_plan(const store::PgQuery& query) {
        const auto types = parameter_types(query);
        const store::PgResult prepared(PQprepare(connection_.get(), "statement", query.sql->c_str(),
                                                 static_cast<int>(types.size()), types.data()));
        INFO(PQresultErrorMessage(prepared.get()));
        REQUIRE(PQresultStatus(prepared.get()) == PGRES_COMMAND_OK);
        std::string nulls;
        for (std::size_t index = 0; index < types.size(); ++index) nulls += nulls.empty() ? "(NULL" : ", NULL";
        if (!nulls.empty()) nulls += ")";
        execute("SET plan_cache_mode = force_generic_plan");
        auto plan = execute("EXPLAIN (COSTS OFF) EXECUTE statement " + nulls);
        execute("DEALLOCATE statement");
        return plan;
    }

    std::string custom_plan(const store::PgQuery& query) {
        const auto types = parameter_types(query);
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
    static std::vector<Oid> parameter_types(const store::PgQuery& query) {
        std::vector<Oid> types;
        for (const auto type : query.types) types.push_back(static_cast<Oid>(type));
        return types;
    }

    std::string execute(const std::string& sql) {
        return read(store::PgResult(PQexec(connection_.get(), sql.c_str())));
    }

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

/// Returns the type and conditions of each scan on a table that grows with the number of records.
std::vector<std::pair<std::string, std::string>> find_scans(const std::string& plan) {
    static const RE2 scan_pattern(
        "([A-Z][A-Za-z ]* Scan)(?: Backward)?(?: using \\S+)? on (?:records_[012]|responses_[012]|chunks|withdrawn)(?: "
        "|$)");
    std::vector<std::pair<std::string, std::string>> scans;
    std::istringstream lines(plan);
    bool inside = false;
    for (std::string line; std::getline(lines, line);) {
        std::string scan;
        if (RE2::PartialMatch(line, scan_pattern, &scan)) {
            scans.emplace_back(scan, "");
            inside = true;
        } else if (line.find("->") != std::string::npos) {
            inside = false;
        } else if (inside) {
            scans.back().second += line;
        }
    }
    return scans;
}

bool is_allowed(const std::string& scan, const std::string& conditions, Access access) {
    if (scan == "Index Scan" || scan == "Index Only Scan") return conditions.find("Index Cond") != std::string::npos;
    if (scan == "Bitmap Heap Scan" || scan == "Tid Scan") return true;
    if (scan == "Tid Range Scan") return access == Access::by_pages;
    if (scan == "Sample Scan") return access == Access::by_sample;
    return false;
}

/// Returns why the plan is unacceptable, or an empty string if it is acceptable.
std::string plan_error(const std::string& plan, Access access) {
    bool has_expected_scan = access == Access::by_index;
    for (const auto& [scan, conditions] : find_scans(plan)) {
        if (!is_allowed(scan, conditions, access)) return scan;
        has_expected_scan = has_expected_scan || scan == "Tid Range Scan" || scan == "Sample Scan";
    }
    return has_expected_scan ? "" : "no page range scan or sample scan";
}

/// Returns the name, error and plan of every statement with an unacceptable plan.
std::string plan_errors(Planner& planner, const store::StatementCache& cache) {
    std::string text;
    for (const std::size_t operations : {1U, 128U}) {
        for (const auto& [name, query, access] : data_path_statements(cache, operations)) {
            for (const auto& plan : {planner.generic_plan(query), planner.custom_plan(query)})
                if (const auto error = plan_error(plan, access); !error.empty())
                    text.append(name).append(": ").append(error).append("\n").append(plan).append("\n");
        }
    }
    return text;
}

constexpr int records_per_partition = 50'000;

/// Fills a partition with records and responses, and adds a chunk and an invalidation for each record.
void fill(const std::string& schema, int partition) {
    const auto suffix = std::to_string(partition);
    const auto key = "sha256(('" + suffix + "/' || n)::bytea)";
    const auto owner = "substr(sha256(('owner" + suffix + "/' || n)::bytea), 1, 16)";
    const auto series = " FROM generate_series(1, " + std::to_string(records_per_partition) + ") n";
    PostgresServer::shared().query(
        "SET search_path TO " + schema + "; INSERT INTO records_" + suffix +
        " SELECT now(), now(), now() + interval '1 day', now() + interval '1 day', now() + n * interval '1 second',"
        " now(), 200, 1, 0, CASE WHEN n % 100 = 0 THEN 0 ELSE 2 END, " +
        key + ", " + owner + ", sha256('request'), 'payments', ''" + series + "; INSERT INTO responses_" + suffix +
        " (owner, id, head, body) SELECT " + owner + ", " + key +
        ", sha256('head'), convert_to(repeat('x', 200), 'UTF8')" + series + "; INSERT INTO chunks SELECT " + key +
        ", " + owner + ", 0, sha256('piece'), now() + n * interval '1 second'" + series +
        "; INSERT INTO withdrawn SELECT " + key + ", now() - n * interval '1 second', ''" + series);
}

void check_plans(const std::string& schema, const store::StatementCache& cache) {
    Planner planner(PostgresServer::shared().url());
    // Each rotation starts a partition that has no planner statistics, so the plans must also be good before ANALYZE. A
    // schema that does not rotate is exempt, because it lacks statistics only just after it is created.
    if (cache.latest()->partitions.rotates()) CHECK(plan_errors(planner, cache) == "");
    PostgresServer::shared().query("ANALYZE");
    CHECK(plan_errors(planner, cache) == "");

    // Drop an index to confirm that the check detects a sequential scan.
    PostgresServer::shared().query("ALTER TABLE " + schema + ".records_0 DROP CONSTRAINT records_0_pkey");
    const auto statements = data_path_statements(cache, 1);
    const auto lookup = std::find_if(statements.begin(), statements.end(),
                                     [](const DataPathStatement& statement) { return statement.name == "lookup"; });
    CHECK(plan_error(planner.generic_plan(lookup->query), lookup->access) == "Seq Scan");
}

TEST_CASE("no statement uses a full table scan with three active partitions") {
    const auto sut = make_store(Kind::postgres);
    for (int partition = 0; partition < 3; ++partition) {
        fill(sut->schema(), partition);
        if (partition < 2)
            PostgresServer::shared().query("SELECT " + sut->schema() + ".turn_generation(" +
                                           std::to_string(partition + 1) + ", now())");
    }
    store::StatementCache cache(store::SchemaOptions{sut->schema(), "clock_timestamp()"});
    cache.update(store::PartitionSet{3, 2, {1, 0}, 8});
    check_plans(sut->schema(), cache);
}

TEST_CASE("no statement uses a full table scan with a single partition") {
    const auto sut = make_store(Kind::distributed);
    fill(sut->schema(), 0);
    store::StatementCache cache(store::SchemaOptions{sut->schema(), "clock_timestamp()"});
    cache.update(store::PartitionSet{1, 0, {}, 1});
    check_plans(sut->schema(), cache);
}

}  // namespace
}  // namespace oncegate::test::postgres_plans_pgtest
