// The place of a message among those about the same thing: bytes that compare as the values do, whatever is written.

#include "core/record/ordering.hpp"

#include <vector>

#include "core/record/sort_key.hpp"
#include "support/catch.hpp"

namespace record_ordering_test {

using namespace oncegate::core;

namespace {

const OrderRule rule{"/data/id", "/created"};

std::string message(const std::string& id, const std::string& created) {
    return R"({"data":{"id":)" + id + R"(},"created":)" + created + "}";
}

SequenceKey place(const std::string& id, const std::string& created, const std::string& route = "hooks") {
    const auto found = read_sequence_key(rule, route, {{"route", route}}, message(id, created));
    REQUIRE(found.has_value());
    return *found;
}

std::string sequence(const std::string& created) { return place("1", created).sequence; }

/// Each is before the next.
void check_ascending(const std::vector<std::string>& values) {
    for (std::size_t i = 0; i < values.size(); ++i) {
        for (std::size_t j = 0; j < values.size(); ++j) {
            INFO(values[i] << " and " << values[j]);
            CHECK((sequence(values[i]) < sequence(values[j])) == (i < j));
        }
    }
}

std::string why_not(const std::string& body) {
    const auto found = read_sequence_key(rule, "hooks", {}, body);
    return found.has_value() ? "it has one" : found.error().message;
}

}  // namespace

TEST_CASE("numbers are in order whatever their length, sign and spelling", "[R48]") {
    check_ascending({"-1e999999999999999999999",
                     "-123456789012345678901234567891",
                     "-123456789012345678901234567890",
                     "-1000",
                     "-12.5",
                     "-12",
                     "-1.23",
                     "-1.2",
                     "-1",
                     "-0.5",
                     "-0.05",
                     "-1e-40",
                     "0",
                     "1e-40",
                     "0.05",
                     "0.5",
                     "0.51",
                     "1",
                     "1.2",
                     "1.23",
                     "9",
                     "10",
                     "12",
                     "12.5",
                     "1000",
                     "1700000000",
                     "1700000001",
                     "9007199254740992",
                     "9007199254740993",
                     "123456789012345678901234567890",
                     "123456789012345678901234567891",
                     "1e999999999999999999999"});
    for (const char* same : {"10", "10.0", "1e1", "1.0E+1", "1000e-2"}) CHECK(sequence(same) == sequence("10"));
    CHECK(sequence("-0") == sequence("0"));
}

TEST_CASE("RFC 3339 times are in order whatever their offset and fraction") {
    check_ascending({R"("0000-01-01T00:00:00Z")", R"("1969-12-31T23:59:59.999Z")", R"("1970-01-01T00:00:00Z")",
                     R"("2024-02-29T12:00:00+02:00")", R"("2024-02-29T10:00:00.000000001Z")",
                     R"("2024-02-29T10:00:00.1Z")", R"("2024-02-29T10:00:00.12Z")", R"("2024-02-29T05:00:01-05:00")",
                     R"("9999-12-31T23:59:59Z")"});
    CHECK(sequence(R"("2024-02-29T12:00:00+02:00")") == sequence(R"("2024-02-29t10:00:00.000z")"));
    CHECK(sequence(R"("2016-12-31T23:59:60Z")") == sequence(R"("2017-01-01T00:00:00Z")"));
}

TEST_CASE("what is no moment of RFC 3339 is text") {
    for (const char* text :
         {"2024-02-30T10:00:00Z", "2024-02-29T10:00:00", "2024-02-29", "2024-02-29T10:00Z", "2024-02-29T24:00:00Z",
          "2024-02-29T10:00:00.Z", "2024-02-29T10:00:00+24:00", "2024-02-29T10:00:00Z ", "", "evt_1", "99"}) {
        INFO(text);
        CHECK(ordered_time(text) == std::nullopt);
    }
}

TEST_CASE("any other text is compared byte by byte") {
    check_ascending({R"("01ARZ3NDEKTSV4RRFFQ69G5FAV")", R"("01ARZ3NDEKTSV4RRFFQ69G5FAW")", R"("10")", R"("9")",
                     R"("v1")", R"("v10")", R"("v2")"});
}

TEST_CASE("sequences of different kinds belong to different entities, so that neither overtakes the other") {
    const auto number = place("1", "1700000000").entity;
    CHECK(place("1", "1800000000").entity == number);
    CHECK(place("1", R"("1700000000")").entity != number);
    CHECK(place("1", R"("2024-02-29T10:00:00Z")").entity != number);
    CHECK(place("1", R"("2024-02-29T10:00:00Z")").entity != place("1", R"("1700000000")").entity);
}

TEST_CASE("an entity belongs to its route and to whoever the keys belong to", "[R34]") {
    const auto one = place(R"("a")", "1").entity;
    CHECK(place(R"("a")", "2").entity == one);
    CHECK(place(R"("b")", "1").entity != one);
    CHECK(place(R"("a")", "1", "other").entity != one);
    CHECK(place("1", "1").entity == place("1.0", "1").entity);
    CHECK(place("1", "1").entity != place(R"("1")", "1").entity);
    const auto of_shop = [](const char* shop) {
        return read_sequence_key(rule, "hooks", {{"header:X-Shop", shop}}, message("1", "1"))->entity;
    };
    CHECK(of_shop("one") != of_shop("two"));
}

TEST_CASE("a message without entity or sequence says what it lacks") {
    CHECK(why_not("id=1") == "its content is not JSON");
    CHECK(why_not("{}") == "no text or number at /data/id of its content");
    CHECK(why_not(message("1", "null")) == "no text or number at /created of its content");
    CHECK(why_not(message("{}", "1")) == "no text or number at /data/id of its content");
    CHECK(why_not(message("1", R"("")")) == "no text or number at /created of its content");
    CHECK(why_not(message("1", "\"" + std::string(sequence_bytes_max + 1, 'a') + "\"")) ==
          "too long a value at /created");
}

}  // namespace record_ordering_test
