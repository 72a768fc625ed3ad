// The file of sealing keys (R94): what is taken, and that what is refused is told by its place and never by its
// content.
#include "base/crypto/key_ring.hpp"

#include <stdlib.h>

#include <cstdio>
#include <filesystem>
#include <fstream>

#include "support/catch.hpp"

namespace oncegate::store::crypto_key_ring_test {
namespace {

// Of 32 bytes 0x00 to 0x1F, and of 32 bytes "A".
const std::string counting = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
const std::string letters = "QUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUFBQUE=";

std::string refusal(std::string_view text) {
    const auto ring = base::KeyRing::parse(text, "keys");
    return ring.has_error() ? ring.error().message : "taken";
}

std::string line(const std::string& id, const std::string& key) { return id + ":" + key + "\n"; }

TEST_CASE("keys are taken in the order of their lines", "[R94]") {
    const auto ring = base::KeyRing::parse(
        "# of this year\n\n  " + line("2026-01", counting) + "\t\r\n" + line("a.B_9-z", letters), "keys");
    REQUIRE(ring.has_value());
    REQUIRE((*ring)->keys().size() == 2);
    const auto& first = (*ring)->keys()[0];
    CHECK(first.id == "2026-01");
    for (std::size_t i = 0; i < first.bytes.size(); ++i) CHECK(first.bytes[i] == i);
    CHECK((*ring)->keys()[1].id == "a.B_9-z");
    CHECK((*ring)->keys()[1].bytes[31] == 'A');
    CHECK(first.check != (*ring)->keys()[1].check);
}

TEST_CASE("a last line without its end and lines of CR LF are lines", "[R94]") {
    CHECK(refusal("k1:" + counting) == "taken");
    CHECK(refusal("k1:" + counting + "\r\nk2:" + letters + "\r\n") == "taken");
}

TEST_CASE("what is wrong with a file of keys is told by its line", "[R94]") {
    CHECK(refusal("") == "keys: holds no key");
    CHECK(refusal("# k1:" + counting + "\n \n") == "keys: holds no key");
    CHECK(refusal("\n" + counting + "\n") == "keys:2: must be KEYID:BASE64");
    const std::string id_rule = "the key id must be 1 to 32 letters, digits, '.', '_' or '-'";
    CHECK(refusal(line("", counting)) == "keys:1: " + id_rule);
    CHECK(refusal(line("a b", counting)) == "keys:1: " + id_rule);
    CHECK(refusal(line("k\xC3\xA9y", counting)) == "keys:1: " + id_rule);
    CHECK(refusal(line(std::string(32, 'k'), counting)) == "taken");
    CHECK(refusal(line(std::string(33, 'k'), counting)) == "keys:1: " + id_rule);
    CHECK(refusal("k1:QUFB\n") == "keys:1: key k1 must have 32 bytes, not 3");
    CHECK(refusal("k1:\n") == "keys:1: key k1 must have 32 bytes, not 0");
    CHECK(refusal(line("k1", counting + "AAAA")).starts_with("keys:1: key k1"));
    CHECK(refusal("k1:?!\n") == "keys:1: key k1: what follows the colon is not base64");
    CHECK(refusal("k1: " + counting + "\n") == "keys:1: key k1: what follows the colon is not base64");
    CHECK(refusal(line("k1", counting) + line("k1", letters)) == "keys:2: key k1 is there already");
    CHECK(refusal(line("k1", counting) + line("k2", counting)) == "keys:2: key k2 has the same bytes as key k1");
}

TEST_CASE("no error about a file of keys shows a key", "[R94][R101]") {
    for (const auto& text : {counting + "\n", counting + ":k1\n", "k1:" + counting + counting + "\n", "k 1:" + counting,
                             line("k1", counting) + line("k2", counting)}) {
        const auto told = refusal(text);
        CHECK(told != "taken");
        CHECK(told.find(counting.substr(0, 8)) == std::string::npos);
    }
}

TEST_CASE("a file of keys that cannot be read is named", "[R94]") {
    const auto missing = base::KeyRing::load("/nonexistent/keys");
    REQUIRE(missing.has_error());
    CHECK(missing.error().message == "/nonexistent/keys: cannot be read: No such file or directory");
    CHECK(base::KeyRing::load("/").has_error());
}

TEST_CASE("a file of keys is read whole, and one that is too large is not", "[R94]") {
    std::string folder = (std::filesystem::temp_directory_path() / "oncegate-keys-XXXXXX").string();
    REQUIRE(::mkdtemp(folder.data()) != nullptr);
    const auto path = folder + "/keys";
    const auto load_of = [&](const std::string& text) {
        std::ofstream(path, std::ios::binary) << text;
        return base::KeyRing::load(path);
    };
    const auto taken = load_of(std::string(60'000, '\n') + line("k1", counting));
    const auto wrong = load_of("# keys\nk1:QUFB\n");
    const auto large = load_of(std::string(70'000, '\n') + line("k1", counting));
    std::filesystem::remove_all(folder);
    REQUIRE(taken.has_value());
    CHECK((*taken)->keys()[0].id == "k1");
    REQUIRE(wrong.has_error());
    CHECK(wrong.error().message == path + ":2: key k1 must have 32 bytes, not 3");
    REQUIRE(large.has_error());
    CHECK(large.error().message == path + ": is too large to hold keys alone");
}

TEST_CASE("keys that replace others are another version", "[R94]") {
    base::CurrentKeys current;
    CHECK(current.get()->empty());
    const auto before = current.version();
    current.replace(*base::KeyRing::parse(line("k1", counting), "keys"));
    CHECK(current.version() != before);
    CHECK(current.get()->keys()[0].id == "k1");
}

}  // namespace
}  // namespace oncegate::store::crypto_key_ring_test
