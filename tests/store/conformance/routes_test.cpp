// Checks the stored routes on every store.
#include <fmt/format.h>

#include <algorithm>

#include "store/sqlite/connection.hpp"
#include "support/catch.hpp"
#include "support/store/postgres_store.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::conformance_routes_test {
namespace {

using store::PutRoutes;
using Routes = std::vector<store::StoredRoute>;

Routes list_routes(Client& client) {
    auto routes = client.execute(store::ListRoutes{});
    std::ranges::sort(routes, {}, [](const auto& route) { return std::pair(route.id, route.settings); });
    return routes;
}

/// Inserts a row as version 0.3.0 does.
void add_old_row(StoreUnderTest& sut, std::string_view route, std::string_view settings,
                 std::string_view acknowledged) {
    const auto values = fmt::format("'{0}{1}', '{0}', '{1}', '{2}', 10, 20, 0", route, settings, acknowledged);
    const std::string columns =
        "route_settings (id, route, settings, acknowledged, first_used_ms, last_used_ms, revision";
    const std::string_view scheme = "sqlite:";
    if (!sut.url().starts_with(scheme)) {
        store_query(fmt::format("INSERT INTO {}.{}) VALUES ({})", sut.schema(), columns, values));
        return;
    }
    auto connection = store::SqliteConnection::open(sut.url().substr(scheme.size()), store::milliseconds(2000));
    REQUIRE(connection->run(fmt::format("INSERT INTO {}, last_number) VALUES ({}, 0)", columns, values).c_str()) ==
            SQLITE_OK);
}

TEST_CASE("PutRoutes inserts or replaces the given routes and keeps the others") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    CHECK(list_routes(client).empty());
    client.execute(PutRoutes{{{"a", "[1]"}, {"b", "[2]"}}});
    client.execute(PutRoutes{{{"b", "[3]"}, {"c", "[4]"}}});
    CHECK(list_routes(client) == Routes{{"a", "[1]"}, {"b", "[3]"}, {"c", "[4]"}});
}

TEST_CASE("the rows of version 0.3.0 are listed until their route has a row, unless their keys were abandoned") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    add_old_row(*sut, "a", "1", "");
    add_old_row(*sut, "a", "2", "withdrawn");
    add_old_row(*sut, "a", "3", "a@0123456789ab");
    add_old_row(*sut, "b", "4", "");
    CHECK(list_routes(client) == Routes{{"a", "[1]"}, {"a", "[2]"}, {"b", "[4]"}});
    client.execute(PutRoutes{{{"a", "[5]"}}});
    CHECK(list_routes(client) == Routes{{"a", "[5]"}, {"b", "[4]"}});
}

}  // namespace
}  // namespace oncegate::test::conformance_routes_test
