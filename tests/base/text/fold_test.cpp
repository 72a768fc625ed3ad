// Tests for removing the differences in spelling that lenient routers ignore.

#include "base/text/fold.hpp"

#include "support/catch.hpp"

namespace text_fold_test {

using namespace oncegate::base;

TEST_CASE("fold_to_ascii replaces only the four letters that case conversion maps to ASCII") {
    CHECK(fold_to_ascii("L\u0130\u0131\u017F\u212AT") == "LiiskT");
    // The non-ASCII values share their first bytes with those letters, and the last two are truncated.
    for (const auto* text : {"", "Pay", "\u0132\u017E\u212B", "a\xC4", "a\xE2\x84"}) CHECK(fold_to_ascii(text) == text);
}

TEST_CASE("fold decodes nested percent escapes and converts to lower case") {
    struct Row {
        std::string_view text, folded;
    };
    const auto row = GENERATE(values<Row>({
        {"%50AY", "pay"},
        {"%252550ay", "pay"},
        {"%%35%30ay", "pay"},
        {"%E2%84%aaey", "key"},
        {"%ZZ%5", "%zz%5"},  // Invalid escapes remain.
        {"a+b", "a+b"},
    }));
    CAPTURE(row.text);
    CHECK(fold(row.text) == row.folded);
}

}  // namespace text_fold_test
