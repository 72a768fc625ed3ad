// A connection URL taken apart into servers.
#include "store/postgres/client/conninfo.hpp"

#include <stdexcept>

#include "support/catch.hpp"

namespace oncegate::store::postgres_client_conninfo_test {
namespace {

std::string value_of(const PgKeywords& keywords, const std::string& name) {
    std::string value = "(none)";
    for (const auto& [keyword, its_value] : keywords)
        if (keyword == name) value = its_value;
    return value;
}

TEST_CASE("every host of a URL is a server with its port") {
    const auto servers = pg_servers("postgresql://user@h1:5433,h2:5434/db?target_session_attrs=read-write");
    REQUIRE(servers.size() == 2);
    CHECK(servers[0].resolve == "h1");
    CHECK(servers[0].port == "5433");
    CHECK(servers[1].resolve == "h2");
    CHECK(value_of(servers[1].keywords, "host") == "h2");
    CHECK(value_of(servers[1].keywords, "port") == "5434");
    CHECK(value_of(servers[1].keywords, "dbname") == "db");
    CHECK(value_of(servers[1].keywords, "user") == "user");
    CHECK(value_of(servers[1].keywords, "target_session_attrs") == "read-write");
    CHECK(value_of(servers[1].keywords, "client_encoding") == "UTF8");
}

TEST_CASE("one port serves all hosts") {
    const auto servers = pg_servers("host=h1,h2,h3 port=6000 dbname=db");
    REQUIRE(servers.size() == 3);
    CHECK(value_of(servers[2].keywords, "port") == "6000");
}

TEST_CASE("addresses and socket folders are not resolved") {
    CHECK(pg_servers("postgresql://127.0.0.1/db")[0].resolve.empty());
    CHECK(pg_servers("postgresql://[::1]/db")[0].resolve.empty());
    CHECK(pg_servers("postgresql:///db?host=/run/postgresql")[0].resolve.empty());
    CHECK(pg_servers("host=name hostaddr=127.0.0.1")[0].resolve.empty());
}

TEST_CASE("a URL without a host leaves it to libpq") {
    const auto servers = pg_servers("postgresql:///db");
    REQUIRE(servers.size() == 1);
    CHECK(servers[0].resolve.empty());
    CHECK(value_of(servers[0].keywords, "host") == "(none)");
}

TEST_CASE("a server that takes no writes is passed over unless the URL says otherwise", "[R70]") {
    CHECK(value_of(pg_servers("postgresql://h/db")[0].keywords, "target_session_attrs") == "read-write");
    CHECK(value_of(pg_servers("postgresql://h/db?target_session_attrs=any")[0].keywords, "target_session_attrs") ==
          "any");
    CHECK(value_of(pg_keywords("postgresql://h/db"), "target_session_attrs") == "read-write");
}

TEST_CASE("a server that vanishes is noticed within half a minute unless the URL says otherwise", "[R70]") {
    const auto noticed_after = [](const PgKeywords& keywords) {
        const auto seconds = [&](const char* name) { return std::stoi(value_of(keywords, name)); };
        return seconds("keepalives_idle") + seconds("keepalives_interval") * seconds("keepalives_count");
    };
    CHECK(noticed_after(pg_servers("postgresql://h/db")[0].keywords) <= 30);
    CHECK(value_of(pg_servers("postgresql://h/db?keepalives_idle=99")[0].keywords, "keepalives_idle") == "99");
}

TEST_CASE("what a server does not receive in time it never receives", "[R70]") {
    // A claim that arrives when its request was refused long ago would block the key.
    CHECK(std::stoi(value_of(pg_servers("postgresql://h/db")[0].keywords, "tcp_user_timeout")) <= 10'000);
    CHECK(value_of(pg_servers("postgresql://h/db?tcp_user_timeout=99")[0].keywords, "tcp_user_timeout") == "99");
}

TEST_CASE("a URL with another password leads to the same database and no other difference does") {
    const std::string url = "postgresql://user:one@h1,h2/db?sslmode=require";
    CHECK(same_but_for_password(url, "postgresql://user:two@h1,h2/db?sslmode=require"));
    CHECK(same_but_for_password(url, "postgresql://user@h1,h2/db?sslmode=require"));
    CHECK_FALSE(same_but_for_password(url, "postgresql://other:one@h1,h2/db?sslmode=require"));
    CHECK_FALSE(same_but_for_password(url, "postgresql://user:one@h1/db?sslmode=require"));
    CHECK_FALSE(same_but_for_password(url, "postgresql://user:one@h1,h2/other?sslmode=require"));
    CHECK_FALSE(same_but_for_password(url, "postgresql://user:one@h1,h2/db?sslmode=disable"));
    CHECK_FALSE(same_but_for_password(url, "postgresql://user:one@h1/db?no_such_option=1"));
}

TEST_CASE("what cannot be parsed is refused at the start") {
    CHECK_THROWS_AS(pg_servers("postgresql://h/db?no_such_option=1"), std::invalid_argument);
    CHECK_THROWS_AS(pg_servers("host=h1,h2,h3 port=1,2"), std::invalid_argument);
}

}  // namespace
}  // namespace oncegate::store::postgres_client_conninfo_test
