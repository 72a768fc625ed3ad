// Checks the route settings and the list of instances on every store.
#include "support/catch.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::conformance_routes_test {
namespace {

using store::ListRoutes;
using store::StoredInstance;
using store::StoredRoute;
using store::UpdateRoutes;

StoredRoute make_route(std::int64_t first_used_ms, std::int64_t last_used_ms, std::int64_t revision = 0,
                       std::string acknowledged = "") {
    return {"a1", "pay", "{}", first_used_ms, last_used_ms, revision, std::move(acknowledged)};
}

TEST_CASE("merging route settings extends their use and keeps the acknowledgment of the highest revision") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto merge = [&](const StoredRoute& route) {
        client.execute(UpdateRoutes{{route}, {}, {}, {}});
        const auto routes = client.execute(ListRoutes{}).routes;
        REQUIRE(routes.size() == 1);
        return routes.front();
    };
    const auto unused = make_route(StoredRoute().first_used_ms, 0);
    CHECK(merge(unused) == unused);
    CHECK(merge(make_route(20, 30)) == make_route(20, 30));
    CHECK(merge(make_route(10, 25, 0, "first")) == make_route(10, 30, 0, "first"));
    CHECK(merge(make_route(15, 40)) == make_route(10, 40, 0, "first"));
    CHECK(merge(make_route(15, 40, 0, "second")) == make_route(10, 40, 0, "second"));
    CHECK(merge(make_route(15, 40, 1)) == make_route(10, 40, 1));
    CHECK(merge(make_route(15, 40, 0, "late")) == make_route(10, 40, 1));
}

TEST_CASE("route settings and instances are not deleted if they were used after the caller read them") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto route = make_route(10, 20);
    const StoredInstance read{"one", "b2 a1", 100};
    const StoredInstance renewed{"one", "a1", 200};
    client.execute(UpdateRoutes{{route}, read, {}, {}});
    client.execute(UpdateRoutes{{}, renewed, {read}, route});
    auto listing = client.execute(ListRoutes{});
    CHECK(listing.now_ms > 0);
    CHECK(listing.instances == std::vector{renewed});
    CHECK(listing.routes == std::vector{route});

    client.execute(UpdateRoutes{{}, {}, {renewed}, make_route(10, 19)});
    listing = client.execute(ListRoutes{});
    CHECK(listing.instances.empty());
    CHECK(listing.routes == std::vector{route});

    client.execute(UpdateRoutes{{}, {}, {}, route});
    CHECK(client.execute(ListRoutes{}).routes.empty());
}

}  // namespace
}  // namespace oncegate::test::conformance_routes_test
