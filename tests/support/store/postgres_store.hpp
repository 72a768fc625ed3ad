#pragma once
// Creates a store in a new schema on the shared PostgreSQL test server.

#include <memory>

#include "support/store/stores.hpp"

namespace oncegate::test {

enum class PostgresLayout {
    partitions,
    rotating_partitions,  ///< partitions that a RotationThread rotates continuously
    single_partition,     ///< the tables from deploy/distributed
};

std::unique_ptr<StoreUnderTest> make_postgres_store(PostgresLayout layout);

}  // namespace oncegate::test
