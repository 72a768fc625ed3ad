// Sealing of single values (R94): the published values of the cipher, and that nothing opens but what was sealed, with
// its key, as the part that it is.
#include "store/encryption/envelope.hpp"

#include <set>

#include "support/catch.hpp"

namespace oncegate::store::encryption_envelope_test {
namespace {

using Fault = CipherError::Kind;

std::shared_ptr<const base::KeyRing> ring_of(std::initializer_list<std::string> lines) {
    std::string text;
    for (const auto& line : lines) text.append(line).append("\n");
    const auto ring = base::KeyRing::parse(text, "keys");
    REQUIRE(ring.has_value());
    return *ring;
}

// Of 32 bytes 1, 2 and 3; the last one under the first one's name.
const std::string key_1 = "k1:AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";
const std::string key_2 = "k2:AgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgI=";
const std::string other_1 = "k1:AwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwM=";

AssociatedData some_part() {
    AssociatedData part;
    part.kind = AssociatedData::Kind::piece;
    part.id.fill(7);
    part.created_ms = 1'700'000'000'000;
    part.attempt = 2;
    part.number = 3;
    part.body_bytes = 4;
    return part;
}

std::string sealed(RecordCipher& cipher, const AssociatedData& part, std::string_view plain) {
    auto value = cipher.seal(part, plain);
    REQUIRE(value.has_value());
    return *value;
}

TEST_CASE("what was sealed opens as it was", "[R94]") {
    RecordCipher cipher(ring_of({key_1}));
    for (const std::size_t size : {0U, 1U, 15U, 16U, 17U, 300'000U}) {
        std::string plain(size, '\0');
        for (std::size_t i = 0; i < size; ++i) plain[i] = static_cast<char>(static_cast<std::uint8_t>(i * 31));
        const auto opened = cipher.open(some_part(), sealed(cipher, some_part(), plain));
        REQUIRE(opened.has_value());
        CHECK(*opened == plain);
    }
}

TEST_CASE("the same value is never sealed twice alike, and does not show", "[R94]") {
    RecordCipher cipher(ring_of({key_1}));
    const std::string plain = "a recognisable secret";
    std::set<std::string> seen;
    for (int i = 0; i < 100; ++i) {
        const auto value = sealed(cipher, some_part(), plain);
        CHECK(value.find("recog") == std::string::npos);
        CHECK(value.size() == sealed(cipher, some_part(), std::string(plain.size(), 'x')).size());
        seen.insert(value);
    }
    CHECK(seen.size() == 100);
}

TEST_CASE("no sealed value opens with a bit changed or a byte missing", "[R94]") {
    RecordCipher cipher(ring_of({key_1, key_2}));
    const auto value = sealed(cipher, some_part(), "some content");
    for (std::size_t at = 0; at < value.size(); ++at) {
        for (int bit = 0; bit < 8; ++bit) {
            auto altered = value;
            altered[at] = static_cast<char>(static_cast<std::uint8_t>(altered[at]) ^ (1U << bit));
            CHECK(cipher.open(some_part(), altered).has_error());
        }
        CHECK(cipher.open(some_part(), value.substr(0, at)).has_error());
        CHECK(cipher.open(some_part(), value.substr(at + 1)).has_error());
    }
    CHECK(cipher.open(some_part(), value + "x").has_error());
    CHECK(cipher.open(some_part(), value).has_value());
}

TEST_CASE("a sealed value opens as the part that it is and as no other", "[R94]") {
    RecordCipher cipher(ring_of({key_1}));
    const auto part = some_part();
    const auto value = sealed(cipher, part, "some content");
    std::vector<AssociatedData> others(7, part);
    others[0].kind = AssociatedData::Kind::body;
    others[1].kind = AssociatedData::Kind::head;
    others[2].id[31] = 8;
    others[3].created_ms += 1;
    others[4].attempt = 1;
    others[5].number = 4;
    others[6].body_bytes = 5;
    for (const auto& other : others) {
        const auto opened = cipher.open(other, value);
        REQUIRE(opened.has_error());
        CHECK(opened.error().kind == Fault::damaged);
        CHECK(opened.error().detail == "what key k1 sealed is not what lies there: damaged, altered or moved");
    }
}

TEST_CASE("the first key seals and every key opens", "[R94]") {
    RecordCipher before(ring_of({key_1}));
    const auto old_value = sealed(before, some_part(), "old");
    RecordCipher rotated(ring_of({key_2, key_1}));
    const auto new_value = sealed(rotated, some_part(), "new");
    CHECK(*rotated.open(some_part(), old_value) == "old");
    CHECK(*rotated.open(some_part(), new_value) == "new");
    CHECK(before.open(some_part(), new_value).has_error());
    RecordCipher after(ring_of({key_2}));
    CHECK(*after.open(some_part(), new_value) == "new");
    CHECK(after.open(some_part(), old_value).has_error());
}

TEST_CASE("why a value cannot be opened is told apart", "[R94]") {
    RecordCipher cipher(ring_of({key_1}));
    const auto value = sealed(cipher, some_part(), "some content");
    const auto fault_with = [&](std::shared_ptr<const base::KeyRing> keys) {
        RecordCipher other(std::move(keys));
        const auto opened = other.open(some_part(), value);
        REQUIRE(opened.has_error());
        return opened.error();
    };
    const auto unknown = fault_with(ring_of({key_2}));
    CHECK(unknown.kind == Fault::no_key);
    CHECK(unknown.detail == "sealed with key k1, which is not in store.encryption_key_file");
    const auto none = fault_with(std::make_shared<const base::KeyRing>());
    CHECK(none.kind == Fault::no_key);
    CHECK(none.detail == "sealed with key k1, and there is no store.encryption_key_file");
    const auto another = fault_with(ring_of({other_1, key_2}));
    CHECK(another.kind == Fault::other_key);
    CHECK(another.detail == "key k1 of store.encryption_key_file is not the one that sealed it");
}

}  // namespace
}  // namespace oncegate::store::encryption_envelope_test
