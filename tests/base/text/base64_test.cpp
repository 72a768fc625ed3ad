#include "base/text/base64.hpp"

#include <utility>
#include <vector>

#include "support/catch.hpp"

namespace text_base64_test {

using namespace oncegate::base;

TEST_CASE("base64 is written as in RFC 4648 and read back") {
    const std::vector<std::pair<std::string, std::string>> vectors{// §10
                                                                   {"", ""},
                                                                   {"f", "Zg=="},
                                                                   {"fo", "Zm8="},
                                                                   {"foo", "Zm9v"},
                                                                   {"foob", "Zm9vYg=="},
                                                                   {"fooba", "Zm9vYmE="},
                                                                   {"foobar", "Zm9vYmFy"},
                                                                   {"\xFB\xEF\xFF", "++//"}};
    for (const auto& [bytes, text] : vectors) {
        CHECK(encode_base64(bytes) == text);
        CHECK(*decode_base64(text) == bytes);
    }
}

}  // namespace text_base64_test
