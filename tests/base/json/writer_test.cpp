#include "base/json/writer.hpp"

#include "support/catch.hpp"

namespace json_writer_test {

using namespace oncegate::base;

namespace {

std::string written(std::string_view text) {
    const auto document = JsonDocument::read(text);
    REQUIRE(document);
    return json_of(*document, JsonDocument::root);
}

}  // namespace

TEST_CASE("JSON comes back in its order, with its numbers as they were written") {
    CHECK(written(R"( {"b" : [1.10, 12345678901234567890, 1e2, []], "a":{"c":null,"d":true,"e":false}, "": {}} )") ==
          R"({"b":[1.10,12345678901234567890,1e2,[]],"a":{"c":null,"d":true,"e":false},"":{}})");
    CHECK(written("[[[7]]]") == "[[[7]]]");
    CHECK(written(R"("\u00e9\n\"")") == "\"\u00e9\\n\\\"\"");
}

}  // namespace json_writer_test
