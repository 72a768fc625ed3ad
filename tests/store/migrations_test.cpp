// The embedded schema steps.
#include "store/migrations.hpp"

#include "support/catch.hpp"
#include "support/store/stores.hpp"

namespace oncegate::store::migrations_test {
namespace {

TEST_CASE("both schemas have the same number of steps counted from one") {
    CHECK(postgres_migrations().size() == sqlite_migrations().size());
    for (const auto steps : {postgres_migrations(), sqlite_migrations()}) {
        int expected = 1;
        for (const auto& step : steps) {
            CHECK(step.version == expected++);
            CHECK_FALSE(step.name.empty());
            CHECK((step.sql.find("CREATE TABLE") != std::string_view::npos ||
                   step.sql.find("ALTER TABLE") != std::string_view::npos));
        }
    }
}

TEST_CASE("a schema that does not fit says what to do") {
    CHECK(check_schema_version(1, 1).has_value());
    CHECK(check_schema_version(2, 1)
              .has_value());  // of the next release: its instances and these share a database for a while
    CHECK(test::message_of(check_schema_version(0, 1)) == "the store has no schema yet: run `oncegate migrate`");
    CHECK(test::message_of(check_schema_version(1, 2)).find("run `oncegate migrate`") != std::string::npos);
    CHECK(test::message_of(check_schema_version(4, 2)).find("newer oncegate") != std::string::npos);
}

}  // namespace
}  // namespace oncegate::store::migrations_test
