#include "base/text/encoding.hpp"

#include <utility>
#include <vector>

#include "support/catch.hpp"

namespace text_base64_test {

using namespace oncegate::base;

TEST_CASE("base64 encodes and decodes the RFC 4648 test vectors") {
    const std::vector<std::pair<std::string, std::string>> vectors{// RFC 4648, section 10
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
