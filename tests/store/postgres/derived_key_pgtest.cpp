// Checks that an upstream gets the same derived idempotency keys from the database and from the proxy.

#include <string>

#include "core/record/tokens.hpp"
#include "store/postgres/client/handles.hpp"
#include "support/catch.hpp"
#include "support/store/postgres_store.hpp"
#include "support/store/stores.hpp"

namespace postgres_derived_key_pgtest {

using namespace oncegate;

TEST_CASE("the SQL function derived_key matches core::derived_key") {
    const auto store = test::make_store(test::Kind::postgres);
    test::Client client(store->database());
    const auto claim = test::make_claim(test::make_id(7));
    const auto claimed = test::require_claimed(client.claim(claim));
    const auto token = core::attempt_token(claim.id, claim.owner, claimed.attempt);

    const store::PgConn session(PQconnectdb(test::store_url().c_str()));
    REQUIRE(PQstatus(session.get()) == CONNECTION_OK);
    for (const std::string name : {"charge", "", "zahlung-\xC3\xBC", "a longer name, with spaces"}) {
        auto sql = "SELECT " + store->schema();
        sql.append(".derived_key('").append(token).append("', '").append(name).append("')");
        const store::PgResult result(PQexec(session.get(), sql.c_str()));
        REQUIRE(PQntuples(result.get()) == 1);
        CHECK(PQgetvalue(result.get(), 0, 0) == core::derived_key(claim.id, claimed.created_ms, name));
    }
}

}  // namespace postgres_derived_key_pgtest
