// Tests PostgreSQL's binary formats against handwritten bytes.
#include "store/postgres/client/binary.hpp"

#include "support/catch.hpp"

namespace oncegate::store::postgres_client_binary_test {
namespace {

template <std::size_t size>
std::string bytes(const char (&literal)[size]) {
    return std::string(literal, size - 1);
}

TEST_CASE("integers of every width are decoded as signed values") {
    CHECK(read_pg_integer(bytes("\1")) == 1);
    CHECK(read_pg_integer(bytes("\xFF\xFE")) == -2);
    CHECK(read_pg_integer(bytes("\0\0\1\0")) == 256);
    CHECK(read_pg_integer(bytes("\xFF\xFF\xFF\xFF\xFF\xFF\xFF\xFF")) == -1);
}

TEST_CASE("pg_text preserves valid UTF-8 and replaces NUL and invalid bytes") {
    CHECK(pg_text("plain \xE2\x82\xAC") == "plain \xE2\x82\xAC");
    CHECK(pg_text(bytes("a\0b")) == "a?b");
    CHECK(pg_text("\xFFx\xC3") == "?x?");
}

TEST_CASE("an identifier is quoted and its quotes are doubled") {
    CHECK(pg_identifier("oncegate") == "\"oncegate\"");
    CHECK(pg_identifier("a\"; DROP") == "\"a\"\"; DROP\"");
}

}  // namespace
}  // namespace oncegate::store::postgres_client_binary_test
