// Tests how a connection URL is parsed into a list of servers.
#include "store/postgres/client/conninfo.hpp"

#include <stdexcept>

#include "support/catch.hpp"

namespace oncegate::store::postgres_client_conninfo_test {
namespace {

std::string keyword_value(const PgKeywords& keywords, const std::string& name) {
    std::string value = "(none)";
    for (const auto& [keyword, entry] : keywords)
        if (keyword == name) value = entry;
    return value;
}

TEST_CASE("each host in a URL becomes a server with its own port") {
    const auto servers = pg_servers("postgresql://user@h1:5433,h2:5434/db?target_session_attrs=read-write");
    REQUIRE(servers.size() == 2);
    CHECK(servers[0].resolve == "h1");
    CHECK(servers[0].port == "5433");
    CHECK(servers[1].resolve == "h2");
    CHECK(keyword_value(servers[1].keywords, "host") == "h2");
    CHECK(keyword_value(servers[1].keywords, "port") == "5434");
    CHECK(keyword_value(servers[1].keywords, "dbname") == "db");
    CHECK(keyword_value(servers[1].keywords, "user") == "user");
    CHECK(keyword_value(servers[1].keywords, "target_session_attrs") == "read-write");
    CHECK(keyword_value(servers[1].keywords, "client_encoding") == "UTF8");
}

TEST_CASE("a single port applies to all hosts") {
    const auto servers = pg_servers("host=h1,h2,h3 port=6000 dbname=db");
    REQUIRE(servers.size() == 3);
    CHECK(keyword_value(servers[2].keywords, "port") == "6000");
}

TEST_CASE("IP addresses and socket directories need no DNS lookup") {
    CHECK(pg_servers("postgresql://127.0.0.1/db")[0].resolve.empty());
    CHECK(pg_servers("postgresql://[::1]/db")[0].resolve.empty());
    CHECK(pg_servers("postgresql:///db?host=/run/postgresql")[0].resolve.empty());
    CHECK(pg_servers("host=name hostaddr=127.0.0.1")[0].resolve.empty());
}

TEST_CASE("a URL without a host uses libpq's default") {
    const auto servers = pg_servers("postgresql:///db");
    REQUIRE(servers.size() == 1);
    CHECK(servers[0].resolve.empty());
    CHECK(keyword_value(servers[0].keywords, "host") == "(none)");
}

TEST_CASE("target_session_attrs defaults to read-write") {
    CHECK(keyword_value(pg_servers("postgresql://h/db")[0].keywords, "target_session_attrs") == "read-write");
    CHECK(keyword_value(pg_servers("postgresql://h/db?target_session_attrs=any")[0].keywords, "target_session_attrs") ==
          "any");
    CHECK(keyword_value(pg_keywords("postgresql://h/db"), "target_session_attrs") == "read-write");
}

TEST_CASE("the default keepalive settings detect a dead server within 30 seconds") {
    const auto detection_seconds = [](const PgKeywords& keywords) {
        const auto seconds = [&](const char* name) { return std::stoi(keyword_value(keywords, name)); };
        return seconds("keepalives_idle") + seconds("keepalives_interval") * seconds("keepalives_count");
    };
    CHECK(detection_seconds(pg_servers("postgresql://h/db")[0].keywords) <= 30);
    CHECK(keyword_value(pg_servers("postgresql://h/db?keepalives_idle=99")[0].keywords, "keepalives_idle") == "99");
}

TEST_CASE("tcp_user_timeout defaults to at most 10 seconds") {
    // Without this timeout, TCP could deliver a claim to PostgreSQL long after the proxy had rejected the request. The
    // key would then be marked as in flight, and the client's retries would be rejected.
    CHECK(std::stoi(keyword_value(pg_servers("postgresql://h/db")[0].keywords, "tcp_user_timeout")) <= 10'000);
    CHECK(keyword_value(pg_servers("postgresql://h/db?tcp_user_timeout=99")[0].keywords, "tcp_user_timeout") == "99");
}

TEST_CASE("equal_ignoring_password accepts URLs that differ only in the password") {
    const std::string url = "postgresql://user:one@h1,h2/db?sslmode=require";
    CHECK(equal_ignoring_password(url, "postgresql://user:two@h1,h2/db?sslmode=require"));
    CHECK(equal_ignoring_password(url, "postgresql://user@h1,h2/db?sslmode=require"));
    CHECK_FALSE(equal_ignoring_password(url, "postgresql://other:one@h1,h2/db?sslmode=require"));
    CHECK_FALSE(equal_ignoring_password(url, "postgresql://user:one@h1/db?sslmode=require"));
    CHECK_FALSE(equal_ignoring_password(url, "postgresql://user:one@h1,h2/other?sslmode=require"));
    CHECK_FALSE(equal_ignoring_password(url, "postgresql://user:one@h1,h2/db?sslmode=disable"));
    CHECK_FALSE(equal_ignoring_password(url, "postgresql://user:one@h1/db?no_such_option=1"));
}

TEST_CASE("the error for an invalid URL does not contain the password") {
    const auto error_for = [](const std::string& url) -> std::string {
        try {
            pg_keywords(url);
        } catch (const std::invalid_argument& error) {
            return error.what();
        }
        return "";
    };
    for (const auto* url :
         {"postgresql://u:secret@[::1/db", "postgresql://u:secret@[]/db", "postgresql://u:secret@[::1]x/db",
          "postgresql://h/db?password=a&secret", "postgresql://h/db?password=a&secret=b"}) {
        CAPTURE(url);
        CHECK(error_for(url).starts_with("invalid store URL: "));
        CHECK(error_for(url).find("secret") == std::string::npos);
    }
    CHECK(error_for("postgresql://u:secret@h/db?sslmod=require").find("sslmod") != std::string::npos);
}

TEST_CASE("an invalid connection string throws") {
    CHECK_THROWS_AS(pg_servers("postgresql://h/db?no_such_option=1"), std::invalid_argument);
    CHECK_THROWS_AS(pg_servers("host=h1,h2,h3 port=1,2"), std::invalid_argument);
}

}  // namespace
}  // namespace oncegate::store::postgres_client_conninfo_test
