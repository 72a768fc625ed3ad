#pragma once
// A Postgres schema of its own on a server that all tests of this process share.

#include <memory>

#include "support/store/stores.hpp"

namespace oncegate::test {

enum class PostgresShape {
    partitions,
    turning_generations,  ///< with a TurningThread
    one_slot,             ///< the tables of deploy/distributed
};

std::unique_ptr<StoreUnderTest> make_postgres_store(PostgresShape shape);

}  // namespace oncegate::test
