// Names for logs: stable under one secret, useless without it, and a way back to the record for who has it.

#include "core/record/log_id.hpp"

#include <algorithm>

#include "support/catch.hpp"

namespace record_log_id_test {

using namespace oncegate::base;
using namespace oncegate::core;

namespace {

RecordId some_id(std::uint8_t seed) {
    RecordId id{};
    for (std::size_t i = 0; i < id.size(); ++i) id[i] = static_cast<std::uint8_t>(seed + i);
    return id;
}

}  // namespace

TEST_CASE("a name is the same under one secret and another under another", "[R40]") {
    const LogIdCodec one("secret");
    const LogIdCodec again("secret");
    const LogIdCodec other("Secret");
    const auto id = some_id(1);
    CHECK(one.of_record(id).size() == 32);
    CHECK(one.of_record(id) == again.of_record(id));
    CHECK(one.of_record(id) != other.of_record(id));
    CHECK(one.of_record(id) != one.of_record(some_id(2)));
    CHECK(one.of_record(id) != to_hex(id, 32));
    CHECK(one.of_fingerprint(id).size() == 16);
    CHECK(one.of_fingerprint(id) == again.of_fingerprint(id));
    CHECK(one.of_fingerprint(id) != other.of_fingerprint(id));
    CHECK(one.of_fingerprint(id) != to_hex(id, 16));
}

TEST_CASE("a name leads back to its record, for who has the secret", "[R40]") {
    const LogIdCodec names("secret");
    const auto id = some_id(7);
    const auto found = names.decode(names.of_record(id));
    REQUIRE(found);
    CHECK(std::equal(found->begin(), found->end(), id.begin()));
    CHECK(LogIdCodec("another").decode(names.of_record(id)) != found);
    for (const auto* none : {"", "91ab", "no hexadecimal digits are in here", "0123456789abcdef0123456789abcdeg"})
        CHECK_FALSE(names.decode(none));
}

TEST_CASE("a secret that was learned counts from then on, and no other after it", "[R40]") {
    LogIdCodec names("random at first");
    const auto id = some_id(3);
    names.set_shared_secret("shared");
    CHECK(names.of_record(id) == LogIdCodec("shared").of_record(id));
    names.set_shared_secret("too late");
    CHECK(names.of_record(id) == LogIdCodec("shared").of_record(id));
    CHECK(names.of_fingerprint(id) == LogIdCodec("shared").of_fingerprint(id));
}

}  // namespace record_log_id_test
