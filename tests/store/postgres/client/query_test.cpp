// Tests the encoding of parameters against handwritten bytes (see array_recv in PostgreSQL).
#include "store/postgres/client/query.hpp"

#include "support/catch.hpp"

namespace oncegate::store::postgres_client_query_test {
namespace {

using namespace std::string_literals;

TEST_CASE("a bytea array is encoded with one dimension and a lower bound of 1") {
    const auto parameter = pg_parameter(std::vector<std::string>{"ab", ""});
    CHECK(parameter.type == PgType::bytea_array);
    CHECK(parameter.bytes ==
          "\0\0\0\1\0\0\0\1\0\0\0\x11\0\0\0\2\0\0\0\1\0\0\0\2"
          "ab\0\0\0\0"s);
}

TEST_CASE("a null element is encoded with length -1 and still determines the array type") {
    PgArray array;
    array.add(std::optional<PgText>());
    const auto parameter = array.take();
    CHECK(parameter.type == PgType::text_array);
    CHECK(parameter.bytes == "\0\0\0\1\0\0\0\1\0\0\0\x19\0\0\0\1\0\0\0\1\xFF\xFF\xFF\xFF"s);
}

TEST_CASE("the ID of a record or guard is sent as its short ID, and an owner token in full") {
    CHECK(pg_parameter(core::RecordId{1, 2, 3, 4}).bytes == "\1\2\3"s + std::string(12, '\0'));
    CHECK(pg_parameter(core::GuardId{1, 2, 3, 4}).bytes == "\1\2\3"s + std::string(12, '\0'));
    CHECK(pg_parameter(core::OwnerToken{1, 2, 3, 4}).bytes == "\1\2\3\4"s + std::string(12, '\0'));
}

TEST_CASE("an empty array is encoded with zero dimensions") {
    const auto parameter = pg_parameter(std::vector<PgText>());
    CHECK(parameter.type == PgType::text_array);
    CHECK(parameter.bytes == "\0\0\0\0\0\0\0\1\0\0\0\x19"s);
}

TEST_CASE("integers and durations are encoded as big-endian bigint values") {
    const auto query = make_query(Sql::renew, std::int16_t{-2}, 258U, std::chrono::milliseconds(258));
    for (const auto& parameter : query.parameters) CHECK(parameter.type == PgType::int8);
    CHECK(query.parameters.at(0).bytes == "\xFF\xFF\xFF\xFF\xFF\xFF\xFF\xFE"s);
    CHECK(query.parameters.at(1).bytes == "\0\0\0\0\0\0\1\2"s);
    CHECK(query.parameters.at(2).bytes == "\0\0\0\0\0\0\1\2"s);
    const auto array = pg_parameter(std::vector{258});
    CHECK(array.type == PgType::int8_array);
    CHECK(array.bytes == "\0\0\0\1\0\0\0\1\0\0\0\x14\0\0\0\1\0\0\0\1\0\0\0\x08\0\0\0\0\0\0\1\2"s);
}

TEST_CASE("a boolean is encoded as one byte") {
    PgArray array;
    array.add(true);
    array.add(false);
    const auto parameter = array.take();
    CHECK(parameter.type == PgType::boolean_array);
    CHECK(parameter.bytes == "\0\0\0\1\0\0\0\1\0\0\0\x10\0\0\0\2\0\0\0\1\0\0\0\1\1\0\0\0\1\0"s);
}

TEST_CASE("a missing value is a typed NULL, which differs from an empty string") {
    const auto query = make_query(Sql::renew, std::optional<int>(), std::string());
    CHECK(query.parameters.at(0).type == PgType::int8);
    CHECK_FALSE(query.parameters.at(0).bytes);
    CHECK(query.parameters.at(1).bytes == ""s);
}

}  // namespace
}  // namespace oncegate::store::postgres_client_query_test
