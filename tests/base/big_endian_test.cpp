#include "base/big_endian.hpp"

#include <cstdint>

#include "support/catch.hpp"

namespace oncegate::base::big_endian_test {
namespace {

TEST_CASE("integers are written and read with the most significant byte first") {
    std::string bytes;
    append_big_endian(bytes, std::int16_t{-2});
    append_big_endian(bytes, std::uint32_t{0x01020304});
    CHECK(bytes == "\xFF\xFE\1\2\3\4");
    CHECK(read_big_endian<std::int16_t>(bytes) == -2);
    CHECK(read_big_endian<std::uint32_t>(bytes) == 0xFFFE0102);
    CHECK(read_big_endian<std::uint64_t>(bytes) == 0);
}

}  // namespace
}  // namespace oncegate::base::big_endian_test
