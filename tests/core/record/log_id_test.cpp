// Tests the pseudonymous IDs of records and fingerprints in logs.

#include "core/record/log_id.hpp"

#include <algorithm>

#include "support/catch.hpp"

namespace record_log_id_test {

using namespace oncegate::base;
using namespace oncegate::core;

namespace {

RecordId make_id(std::uint8_t seed) {
    RecordId id{};
    for (std::size_t i = 0; i < id.size(); ++i) id[i] = static_cast<std::uint8_t>(seed + i);
    return id;
}

}  // namespace

TEST_CASE("log IDs are deterministic and depend on the secret") {
    const LogIdCodec codec("secret");
    const LogIdCodec same_secret("secret");
    const LogIdCodec other_secret("Secret");
    const auto id = make_id(1);
    CHECK(codec.encode_record(id).size() == 32);
    CHECK(codec.encode_record(id) == same_secret.encode_record(id));
    CHECK(codec.encode_record(id) != other_secret.encode_record(id));
    CHECK(codec.encode_record(id) != codec.encode_record(make_id(2)));
    CHECK(codec.encode_record(id) != to_hex(id, 32));
    CHECK(codec.hash_fingerprint(Digest(id)).size() == 16);
    CHECK(codec.hash_fingerprint(Digest(id)) == same_secret.hash_fingerprint(Digest(id)));
    CHECK(codec.hash_fingerprint(Digest(id)) != other_secret.hash_fingerprint(Digest(id)));
    CHECK(codec.hash_fingerprint(Digest(id)) != to_hex(id, 16));
}

TEST_CASE("a log ID decodes to its record only with the same secret") {
    const LogIdCodec codec("secret");
    const auto id = make_id(7);
    const auto decoded = codec.decode(codec.encode_record(id));
    REQUIRE(decoded);
    CHECK(std::equal(decoded->begin(), decoded->end(), id.begin()));
    CHECK(LogIdCodec("another").decode(codec.encode_record(id)) != decoded);
    for (const auto* invalid : {"", "91ab", "no hexadecimal digits are in here", "0123456789abcdef0123456789abcdeg"})
        CHECK_FALSE(codec.decode(invalid));
}

TEST_CASE("the shared secret for log IDs can be set only once") {
    LogIdCodec codec("random at first");
    const auto id = make_id(3);
    codec.set_shared_secret("shared");
    CHECK(codec.encode_record(id) == LogIdCodec("shared").encode_record(id));
    codec.set_shared_secret("too late");
    CHECK(codec.encode_record(id) == LogIdCodec("shared").encode_record(id));
    CHECK(codec.hash_fingerprint(Digest(id)) == LogIdCodec("shared").hash_fingerprint(Digest(id)));
}

}  // namespace record_log_id_test
