// Tests the embedded migrations and the schema version check.
#include "store/migrations.hpp"

#include "support/catch.hpp"
#include "support/store/stores.hpp"

namespace oncegate::store::migrations_test {
namespace {

TEST_CASE("the migrations of each backend are numbered from 8") {
    for (const auto migrations : {postgres_migrations(), sqlite_migrations()}) {
        int expected = 8;
        for (const auto& migration : migrations) {
            CHECK(migration.version == expected++);
            CHECK_FALSE(migration.name.empty());
            CHECK((migration.sql.find("CREATE TABLE") != std::string_view::npos ||
                   migration.sql.find("ALTER TABLE") != std::string_view::npos));
        }
    }
}

TEST_CASE("an incompatible schema version produces an actionable error") {
    constexpr Migration known[] = {{8, "baseline", ""}, {9, "next", ""}};
    CHECK(check_schema_version(9, known).has_value());
    // The next release's schema is accepted, because both releases share the database during a rolling upgrade.
    CHECK(check_schema_version(10, known).has_value());
    CHECK(test::error_message(check_schema_version(0, known)) == "the store has no schema yet: run `oncegate migrate`");
    CHECK(test::error_message(check_schema_version(8, known)).find("run `oncegate migrate`") != std::string::npos);
    CHECK(test::error_message(check_schema_version(11, known)).find("newer oncegate") != std::string::npos);
}

}  // namespace
}  // namespace oncegate::store::migrations_test
