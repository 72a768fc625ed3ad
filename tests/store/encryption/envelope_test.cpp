// Tests RecordCipher. Decryption must succeed only with the unmodified ciphertext, the same key and the same associated
// data (AAD).
#include "store/encryption/envelope.hpp"

#include <set>

#include "support/catch.hpp"

namespace oncegate::store::encryption_envelope_test {
namespace {

std::shared_ptr<const base::KeyRing> make_key_ring(std::initializer_list<std::string> lines) {
    std::string text;
    for (const auto& line : lines) text.append(line).append("\n");
    const auto ring = base::KeyRing::parse(text, "keys");
    REQUIRE(ring.has_value());
    return *ring;
}

// Each key is 32 bytes with the value 1, 2 or 3. The third key reuses the name of the first.
const std::string key_1 = "k1:AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";
const std::string key_2 = "k2:AgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgI=";
const std::string wrong_key_1 = "k1:AwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwM=";

AssociatedData sample_aad() {
    AssociatedData aad;
    aad.kind = AssociatedData::Kind::chunk;
    aad.id.fill(7);
    aad.created_ms = 1'700'000'000'000;
    aad.attempt = 2;
    aad.number = 3;
    aad.body_bytes = 4;
    return aad;
}

std::string encrypt_value(RecordCipher& cipher, const AssociatedData& aad, std::string_view plaintext) {
    auto value = cipher.seal(aad, plaintext);
    REQUIRE(value.has_value());
    return *value;
}

TEST_CASE("values of various sizes round-trip through encryption") {
    RecordCipher cipher(make_key_ring({key_1}));
    for (const std::size_t size : {0U, 1U, 15U, 16U, 17U, 300'000U}) {
        std::string plaintext(size, '\0');
        for (std::size_t i = 0; i < size; ++i) plaintext[i] = static_cast<char>(static_cast<std::uint8_t>(i * 31));
        const auto decrypted = cipher.open(sample_aad(), encrypt_value(cipher, sample_aad(), plaintext));
        REQUIRE(decrypted.has_value());
        CHECK(*decrypted == plaintext);
    }
}

TEST_CASE("encrypting the same value always produces a different ciphertext") {
    RecordCipher cipher(make_key_ring({key_1}));
    const std::string plaintext = "a recognizable secret";
    std::set<std::string> ciphertexts;
    for (int i = 0; i < 100; ++i) {
        const auto value = encrypt_value(cipher, sample_aad(), plaintext);
        CHECK(value.find("recog") == std::string::npos);
        CHECK(value.size() == encrypt_value(cipher, sample_aad(), std::string(plaintext.size(), 'x')).size());
        ciphertexts.insert(value);
    }
    CHECK(ciphertexts.size() == 100);
}

TEST_CASE("decryption fails if a bit is flipped or the length changes") {
    RecordCipher cipher(make_key_ring({key_1, key_2}));
    const auto value = encrypt_value(cipher, sample_aad(), "some content");
    for (std::size_t index = 0; index < value.size(); ++index) {
        for (int bit = 0; bit < 8; ++bit) {
            auto altered = value;
            altered[index] = static_cast<char>(static_cast<std::uint8_t>(altered[index]) ^ (1U << bit));
            CHECK(cipher.open(sample_aad(), altered).has_error());
        }
        CHECK(cipher.open(sample_aad(), value.substr(0, index)).has_error());
        CHECK(cipher.open(sample_aad(), value.substr(index + 1)).has_error());
    }
    CHECK(cipher.open(sample_aad(), value + "x").has_error());
    CHECK(cipher.open(sample_aad(), value).has_value());
}

TEST_CASE("decryption fails if any part of the associated data differs") {
    RecordCipher cipher(make_key_ring({key_1}));
    const auto aad = sample_aad();
    const auto value = encrypt_value(cipher, aad, "some content");
    std::vector<AssociatedData> others(7, aad);
    others[0].kind = AssociatedData::Kind::body;
    others[1].kind = AssociatedData::Kind::head;
    others[2].id[31] = 8;
    others[3].created_ms += 1;
    others[4].attempt = 1;
    others[5].number = 4;
    others[6].body_bytes = 5;
    for (const auto& other : others) {
        const auto decrypted = cipher.open(other, value);
        REQUIRE(decrypted.has_error());
        CHECK(decrypted.error().message ==
              "decryption with key k1 failed: the data is corrupt, modified or from another record");
    }
}

TEST_CASE("the first key in the key ring is used for encryption and any key in it can decrypt") {
    RecordCipher before(make_key_ring({key_1}));
    const auto old_value = encrypt_value(before, sample_aad(), "old");
    RecordCipher rotated(make_key_ring({key_2, key_1}));
    const auto new_value = encrypt_value(rotated, sample_aad(), "new");
    CHECK(*rotated.open(sample_aad(), old_value) == "old");
    CHECK(*rotated.open(sample_aad(), new_value) == "new");
    CHECK(before.open(sample_aad(), new_value).has_error());
    RecordCipher after(make_key_ring({key_2}));
    CHECK(*after.open(sample_aad(), new_value) == "new");
    CHECK(after.open(sample_aad(), old_value).has_error());
}

TEST_CASE("decryption errors distinguish a missing key from a wrong key") {
    RecordCipher cipher(make_key_ring({key_1}));
    const auto value = encrypt_value(cipher, sample_aad(), "some content");
    const auto error_with = [&](std::shared_ptr<const base::KeyRing> keys) {
        RecordCipher other(std::move(keys));
        const auto decrypted = other.open(sample_aad(), value);
        REQUIRE(decrypted.has_error());
        return decrypted.error();
    };
    const auto unknown = error_with(make_key_ring({key_2}));
    CHECK(unknown.message == "encrypted with key k1, which is not in store.encryption_key_file");
    const auto no_keys = error_with(std::make_shared<const base::KeyRing>());
    CHECK(no_keys.message == "encrypted with key k1, but store.encryption_key_file is not set");
    const auto mismatch = error_with(make_key_ring({wrong_key_1, key_2}));
    CHECK(mismatch.message == "key k1 in store.encryption_key_file differs from the key that encrypted the data");
}

}  // namespace
}  // namespace oncegate::store::encryption_envelope_test
