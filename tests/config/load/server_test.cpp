// Tests the automatic number of worker threads.

#include "config/load/load.hpp"

#include "support/catch.hpp"

namespace load_server_test {

TEST_CASE("the number of PostgreSQL connections does not follow the number of CPUs") {
    oncegate::config::Config settings;
    CHECK(worker_threads(settings, 96) == 96);
    settings.store.url = "postgresql://db/oncegate";
    CHECK(worker_threads(settings, 2) == 2);
    CHECK(worker_threads(settings, 96) == 8);
    settings.store.connections = 20;
    CHECK(worker_threads(settings, 96) == 20);
    settings.server.threads = 32;
    CHECK(worker_threads(settings, 2) == 32);
}

}  // namespace load_server_test
