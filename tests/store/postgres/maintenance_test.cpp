// Tests partition maintenance without a database.
#include "store/postgres/maintenance.hpp"

#include <stdexcept>

#include "support/catch.hpp"
#include "support/run.hpp"

namespace oncegate::store::maintenance_test {
namespace {

struct ThrowingRunner final : QueryRunner {
    Task<StoreResult<PgReply>> execute(PgQuery) override { throw std::runtime_error("injected"); }
    Task<StoreResult<std::shared_ptr<const PartitionSnapshot>>> refresh_snapshot() override {
        throw std::runtime_error("injected");
    }
};

TEST_CASE("maintenance runs again after a step throws") {
    asio::io_context io;
    StatementCache statements{SchemaOptions{}};
    const auto snapshot = statements.update(PartitionSet{1, 0, {}, 8});
    ThrowingRunner database;
    Maintenance maintenance;
    CHECK_THROWS_AS(test::run(io, maintenance.step(database, snapshot)), std::runtime_error);
    CHECK_THROWS_AS(test::run(io, maintenance.step(database, snapshot)), std::runtime_error);
}

}  // namespace
}  // namespace oncegate::store::maintenance_test
