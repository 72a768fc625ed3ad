#include "base/crypto/hash.hpp"

#include "support/catch.hpp"

namespace crypto_sha256_test {

using namespace oncegate::base;

TEST_CASE("an incremental SHA-256 matches the one-shot hash after every update") {
    const auto step = GENERATE(1U, 7U, 511U, 512U, 513U);
    Sha256 hash;
    for (std::string input; input.size() < 2000;) {
        Digest expected{};
        REQUIRE(EVP_Digest(input.data(), input.size(), expected.data(), nullptr, EVP_sha256(), nullptr) == 1);
        REQUIRE(hash.finish() == expected);
        const std::string chunk(step, static_cast<char>(input.size()));
        hash.update(chunk);
        hash.update_byte('x');
        input.append(chunk).push_back('x');
    }
}

}  // namespace crypto_sha256_test
