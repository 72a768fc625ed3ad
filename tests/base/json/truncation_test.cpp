// Tests the detection of JSON documents that end too early.

#include "base/json/truncation.hpp"

#include "support/catch.hpp"

namespace json_truncation_test {

namespace {

bool is_truncated(std::string_view text, std::size_t part_bytes) {
    oncegate::base::JsonTruncationDetector detector;
    for (std::size_t offset = 0; offset < text.size(); offset += part_bytes)
        detector.add(text.substr(offset, part_bytes));
    return detector.is_truncated();
}

}  // namespace

TEST_CASE("every proper prefix of a JSON object or array is truncated") {
    const auto part_bytes = GENERATE(as<std::size_t>(), 1, 1000);
    const auto document = GENERATE(as<std::string>(), R"({"id":"pay_}\"\u00e9","n":[-1.5e3,true,null,{}]})", "[[],12]");
    for (std::size_t size = 1; size < document.size(); ++size)
        CHECK(is_truncated(document.substr(0, size), part_bytes));
    CHECK_FALSE(is_truncated(document, part_bytes));
    CHECK_FALSE(is_truncated(document + "\n", part_bytes));
}

TEST_CASE("truncation is also detected with a byte order mark, Latin-1 text or deep nesting") {
    CHECK(is_truncated("\xEF\xBB\xBF{\"id\":", 1000));
    CHECK(is_truncated("{\"name\":\"Ren\xE9 M\",", 1000));
    CHECK(is_truncated(std::string(100, '['), 1000));
}

TEST_CASE("other text is not truncated JSON") {
    for (const auto* text : {"", "\n", "ok", "tru", "12", "\"a", "[INFO] {", "{a", "[1]\n[2]\n"}) {
        CAPTURE(text);
        CHECK_FALSE(is_truncated(text, 1));
    }
}

}  // namespace json_truncation_test
