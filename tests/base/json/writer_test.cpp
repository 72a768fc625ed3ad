#include "base/json/document.hpp"

#include "support/catch.hpp"

namespace json_writer_test {

using namespace oncegate::base;

namespace {

std::string round_trip(std::string_view text) {
    const auto document = JsonDocument::read(text);
    REQUIRE(document);
    return serialize_json(*document, JsonDocument::root);
}

}  // namespace

TEST_CASE("serializing JSON preserves member order and number notation") {
    CHECK(round_trip(R"( {"b" : [1.10, 12345678901234567890, 1e2, []], "a":{"c":null,"d":true,"e":false}, "": {}} )") ==
          R"({"b":[1.10,12345678901234567890,1e2,[]],"a":{"c":null,"d":true,"e":false},"":{}})");
    CHECK(round_trip("[[[7]]]") == "[[[7]]]");
    CHECK(round_trip(R"("\u00e9\n\"")") == "\"\u00e9\\n\\\"\"");
}

}  // namespace json_writer_test
