// Tests the embedded migrations and the schema version check.
#include "store/migrations.hpp"

#include "support/catch.hpp"
#include "support/store/stores.hpp"

namespace oncegate::store::migrations_test {
namespace {

TEST_CASE("the migrations of each backend are numbered from 1") {
    CHECK(postgres_migrations().size() == 7);
    CHECK(sqlite_migrations().size() == 6);
    for (const auto migrations : {postgres_migrations(), sqlite_migrations()}) {
        int expected = 1;
        for (const auto& migration : migrations) {
            CHECK(migration.version == expected++);
            CHECK_FALSE(migration.name.empty());
            CHECK((migration.sql.find("CREATE TABLE") != std::string_view::npos ||
                   migration.sql.find("ALTER TABLE") != std::string_view::npos));
        }
    }
}

TEST_CASE("an incompatible schema version produces an actionable error") {
    CHECK(check_schema_version(1, 1).has_value());
    // The next release's schema is accepted, because both releases share the database during a rolling upgrade.
    CHECK(check_schema_version(2, 1).has_value());
    CHECK(test::error_message(check_schema_version(0, 1)) == "the store has no schema yet: run `oncegate migrate`");
    CHECK(test::error_message(check_schema_version(1, 2)).find("run `oncegate migrate`") != std::string::npos);
    CHECK(test::error_message(check_schema_version(4, 2)).find("newer oncegate") != std::string::npos);
}

}  // namespace
}  // namespace oncegate::store::migrations_test
