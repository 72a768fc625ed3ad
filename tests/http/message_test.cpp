// Tests for http::Fields, which preserves lines exactly and looks up names case-insensitively (RFC 9110, section 5.1).

#include "http/message.hpp"

#include "support/catch.hpp"

namespace message_test {

using oncegate::http::Fields;
using oncegate::http::FieldView;

TEST_CASE("fields preserve order, name case and duplicates") {
    const Fields fields{
        {"Set-Cookie", "a=1"}, {"content-TYPE", "text/plain"}, {"set-cookie", "b=2"}, {"Set-Cookie", "a=1"}};
    REQUIRE(fields.size() == 4);
    CHECK(fields[0] == FieldView{"Set-Cookie", "a=1"});
    CHECK(fields[1] == FieldView{"content-TYPE", "text/plain"});
    CHECK(fields[2] == FieldView{"set-cookie", "b=2"});
    CHECK(fields[3] == FieldView{"Set-Cookie", "a=1"});
}

TEST_CASE("field lookup is case-insensitive and returns the first match") {
    const Fields fields{{"X-Key", "1"}, {"x-key", "2"}};
    CHECK(fields.find("X-KEY") == "1");
    CHECK(fields.count("x-KEY") == 2);
    CHECK(fields.contains("x-key"));
    CHECK(!fields.contains("x-ke"));
    CHECK(fields.find("other") == std::nullopt);
    CHECK(fields.count("other") == 0);
}

TEST_CASE("combined() joins the values of a repeated header in order with a comma and a space") {
    const Fields fields{{"Accept", "a"}, {"X", "x"}, {"accept", ""}, {"ACCEPT", "b"}};
    CHECK(fields.combined("accept") == "a, , b");
    CHECK(fields.combined("x") == "x");
    CHECK(fields.combined("none") == std::nullopt);
}

TEST_CASE("set() replaces all headers of the same name with one header at the end") {
    Fields fields{{"A", "1"}, {"B", "2"}, {"a", "3"}};
    fields.set("A", "4");
    CHECK(fields == Fields{{"B", "2"}, {"A", "4"}});
}

TEST_CASE("set() accepts a value copied from another header in the same list") {
    Fields fields{{"A", "one"}, {"B", "two"}};
    const std::string value(*fields.find("A"));
    fields.set("B", value);
    CHECK(fields == Fields{{"A", "one"}, {"B", "one"}});
}

TEST_CASE("remove() deletes all headers of the given name and returns their count") {
    Fields fields{{"A", "1"}, {"B", "2"}, {"a", "3"}};
    CHECK(fields.remove("a") == 2);
    CHECK(fields.remove("a") == 0);
    CHECK(fields == Fields{{"B", "2"}});
}

TEST_CASE("remove_if deletes the fields that match the predicate") {
    Fields fields{{"A", "1"}, {"B", ""}, {"C", ""}};
    CHECK(fields.remove_if([](const FieldView& field) { return field.value.empty(); }) == 2);
    CHECK(fields == Fields{{"A", "1"}});
}

TEST_CASE("field list equality depends on order, name case and values") {
    const Fields fields{{"A", "1"}, {"B", "2"}};
    CHECK(fields == Fields{{"A", "1"}, {"B", "2"}});
    CHECK(!(fields == Fields{{"B", "2"}, {"A", "1"}}));
    CHECK(!(fields == Fields{{"a", "1"}, {"B", "2"}}));
    CHECK(!(fields == Fields{{"A", "1"}, {"B", "3"}}));
    CHECK(!(fields == Fields{{"A", "1"}}));
}

TEST_CASE("field values preserve NUL and obs-text bytes") {
    Fields fields;
    const std::string value("a\0\xE9\xFFz", 5);
    fields.add("X", value);
    CHECK(fields.find("x") == value);
}

TEST_CASE("modifying a field list does not affect its copy") {
    Fields original{{"A", "1"}};
    const Fields copy = original;
    original.set("A", "a much longer value that moves the text buffer");
    CHECK(copy.find("A") == "1");
}

}  // namespace message_test
