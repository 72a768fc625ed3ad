// Compares the store's SQL with the SQL that last passed the tests on a Citus cluster. Citus rejects some statements
// that PostgreSQL accepts, and the default suite cannot install it.
#include <fmt/format.h>

#include <cstdlib>
#include <fstream>
#include <map>
#include <sstream>

#include "base/crypto/hash.hpp"
#include "store/migrations.hpp"
#include "store/postgres/sql/statements.hpp"
#include "support/catch.hpp"
#include "support/store/postgres_store.hpp"

namespace oncegate::test::postgres_citus_snapshot_test {
namespace {

constexpr const char* snapshot_path = ONCEGATE_TEST_DATA "/citus-verified.txt";
constexpr const char* update_variable = "ONCEGATE_UPDATE_CITUS_SNAPSHOT";
constexpr const char* version_key = "citus";

/// Maps a path below src/store to a SHA-256 hash, and `version_key` to the version of Citus.
using Snapshot = std::map<std::string, std::string>;

std::string sha256(std::string_view text) {
    base::Sha256 hash;
    hash.update(text);
    return base::to_hex(hash.finish());
}

std::string without_comment_lines(std::string_view sql) {
    std::istringstream lines{std::string(sql)};
    std::string text;
    for (std::string line; std::getline(lines, line);) {
        const auto start = line.find_first_not_of(' ');
        if (start != std::string::npos && line.compare(start, 2, "--") != 0) text.append(line) += '\n';
    }
    return text;
}

Snapshot current_hashes() {
    Snapshot hashes;
    for (const auto& [statement, path] : store::sql_files())
        hashes[fmt::format("postgres/sql/{}", path)] = sha256(store::sql_text(statement));
    for (const auto& [version, name, sql] : store::postgres_migrations())
        hashes[fmt::format("schema/{:03}_{}.postgres.sql", version, name)] = sha256(without_comment_lines(sql));
    return hashes;
}

Snapshot read_snapshot() {
    Snapshot snapshot;
    std::ifstream file(snapshot_path);
    for (std::string line; std::getline(file, line);) {
        const auto space = line.find(' ');
        if (!line.starts_with('#')) snapshot[line.substr(0, space)] = line.substr(space + 1);
    }
    return snapshot;
}

void write_snapshot() {
    if (!store_is_distributed() || store_query("SELECT count(*) > 1 FROM citus_get_active_worker_nodes()") != "t")
        FAIL(update_variable << " requires a Citus cluster with two or more workers in ONCEGATE_TEST_STORE_URL");
    const auto version = store_query("SELECT split_part(citus_version(), ' ', 2)");
    std::ofstream file(snapshot_path);
    file << "# The SHA-256 hashes of the SQL in src/store that last passed the tests on Citus, without comment lines.\n"
         << "# tests/store/postgres/citus_snapshot_test.cpp generates this file. Do not edit it.\n"
         << version_key << ' ' << version << '\n';
    for (const auto& [path, hash] : current_hashes()) file << path << ' ' << hash << '\n';
}

/// Returns one line for each file that was changed, added or removed.
std::string differences(Snapshot verified, const Snapshot& current) {
    std::string text;
    for (const auto& [path, hash] : current) {
        const auto entry = verified.extract(path);
        if (!entry || entry.mapped() != hash)
            text += fmt::format("{}: src/store/{}\n", entry ? "changed" : "added", path);
    }
    for (const auto& [path, hash] : verified) text += fmt::format("removed: src/store/{}\n", path);
    return text;
}

TEST_CASE("the Citus snapshot comparison names changed, added and removed files and ignores comment lines") {
    CHECK(differences({{"a", "1"}, {"b", "2"}, {"c", "3"}}, {{"a", "1"}, {"b", "9"}, {"d", "4"}}) ==
          "changed: src/store/b\nadded: src/store/d\nremoved: src/store/c\n");
    CHECK(without_comment_lines("-- one\nSELECT\n    -- two\n\n    '--';") == "SELECT\n    '--';\n");
}

// Only a release requires this test, because most contributors have no Citus cluster.
TEST_CASE("citus-verified", "[.]") {
    if (std::getenv(update_variable) != nullptr) write_snapshot();
    auto verified = read_snapshot();
    const auto version = verified.extract(version_key);
    const auto changes = differences(verified, current_hashes());
    INFO("The SQL differs from tests/data/citus-verified.txt:\n" << changes);
    INFO("Run the test suites on a Citus cluster, as described in tests/README.md.");
    INFO("If no other test fails, keep ONCEGATE_TEST_STORE_URL set and regenerate the file:");
    INFO(update_variable << "=1 tests/run.sh --step citus-verified");
    CHECK((version && changes.empty()));
}

}  // namespace
}  // namespace oncegate::test::postgres_citus_snapshot_test
