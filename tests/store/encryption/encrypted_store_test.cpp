// Tests encryption at rest. The backend must hold only ciphertext, and reads must return the original data. Data that
// was modified, moved or encrypted with another key must cause an `unreadable` error and must not appear to be missing.
#include "store/encryption/encrypted_store.hpp"

#include "store/record_codec.hpp"
#include "support/catch.hpp"
#include "support/store/memory_backend.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::encryption_encrypted_store_test {
namespace {

using store::StoreError;
using store::WriteResult;

const std::string key_1 = "k1:AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=\n";
const std::string key_2 = "k2:AgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgI=\n";
const std::string wrong_key_1 = "k1:AwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwM=\n";
const std::string secret = "a recognizable secret";

/// One database with two clients: `encrypted` uses the encryption layer and `raw` bypasses it.
class EncryptionFixture {
 public:
    EncryptionFixture() : raw(database), encrypted(database) {
        encrypted.store = store::make_encrypted_store(std::move(encrypted.store), keys, encrypted.observer);
    }

    void set_keys(const std::string& lines) { keys.replace(*base::KeyRing::parse(lines, "keys")); }
    void clear_keys() { keys.replace(std::make_shared<const base::KeyRing>()); }

    /// Runs the claim and returns its fencing token, including the creation time that encryption requires.
    store::FencingToken claim_key(const store::TryClaim& claim) {
        auto token = make_token(claim);
        token.created_ms = require_claimed(encrypted.claim(claim)).created_ms;
        return token;
    }

    store::FencingToken record(std::uint32_t number, const std::string& body) {
        const auto token = claim_key(make_claim(make_id(number)));
        REQUIRE(write_status(encrypted.complete(make_completion(token, body))) == WriteResult::applied);
        return token;
    }

    /// Creates a completed record whose body consists of `chunks`.
    store::FencingToken record_chunks(std::uint32_t number, const std::vector<std::string>& chunks) {
        const auto token = claim_key(make_claim(make_id(number)));
        auto response = std::make_shared<core::StoredResponse>(*make_response(""));
        for (const auto& bytes : chunks) {
            REQUIRE(write_status(encrypted.put_chunk(token, response->chunks++, bytes)) == WriteResult::applied);
            response->body_bytes += bytes.size();
        }
        store::Complete complete;
        complete.token = token;
        complete.response = response;
        REQUIRE(write_status(encrypted.complete(complete)) == WriteResult::applied);
        return token;
    }

    /// Stores `response` in a new record without encrypting it, as an attacker with database access could.
    store::Record insert_raw(std::uint32_t number, std::shared_ptr<const core::StoredResponse> response) {
        const auto claim = make_claim(make_id(number));
        require_claimed(raw.claim(claim));
        store::Complete complete;
        complete.token = make_token(claim);
        complete.response = std::move(response);
        REQUIRE(write_status(raw.complete(complete)) == WriteResult::applied);
        return require_record(raw.lookup(make_id(number)));
    }

    MemoryDatabase database;
    base::CurrentKeys keys;
    Client raw;
    Client encrypted;
};

std::string require_unreadable(const store::StoreResult<std::optional<store::Record>>& outcome) {
    REQUIRE(outcome.has_error());
    CHECK(outcome.error().kind == StoreError::Kind::unreadable);
    CHECK(outcome.error().certainty == StoreError::Certainty::not_applied);
    CHECK(outcome.error().detail.find(secret) == std::string::npos);
    return outcome.error().detail;
}

TEST_CASE("a response is stored encrypted and read back unchanged") {
    EncryptionFixture fixture;
    fixture.set_keys(key_1);
    fixture.record(1, secret);

    const auto stored = require_record(fixture.raw.lookup(make_id(1)));
    CHECK_FALSE(stored.response->sealed_head.empty());
    CHECK(stored.response->sealed_head.find("application/json") == std::string::npos);
    CHECK(stored.response->body.find(secret) == std::string::npos);
    CHECK(stored.response->fields.empty());
    CHECK(stored.response->status == 0);
    CHECK(stored.response->body_bytes == secret.size());

    const auto expected = make_response(secret);
    for (const auto& record : {require_record(fixture.encrypted.lookup(make_id(1))),
                               require_existing(fixture.encrypted.claim(make_claim(make_id(1))))}) {
        CHECK(record.response->status == expected->status);
        CHECK(record.response->reason == expected->reason);
        CHECK(record.response->fields == expected->fields);
        CHECK(record.response->body == secret);
        CHECK(record.response->body_bytes == secret.size());
        CHECK(record.response->sealed_head.empty());
    }
}

TEST_CASE("empty bodies and binary body chunks round-trip through encryption") {
    EncryptionFixture fixture;
    fixture.set_keys(key_1);
    fixture.record(1, "");
    CHECK(require_record(fixture.encrypted.lookup(make_id(1))).response->body.empty());

    const std::vector<std::string> chunks{secret, std::string(100'000, '\0'), "end"};
    fixture.record_chunks(2, chunks);
    const auto record = require_record(fixture.encrypted.lookup(make_id(2)));
    CHECK(record.response->chunks == 3);
    for (std::uint32_t i = 0; i < chunks.size(); ++i) {
        CHECK(chunk_data(fixture.encrypted.get_chunk(record, i)) == chunks[i]);
        CHECK(chunk_data(fixture.raw.get_chunk(record, i))->find(chunks[i].substr(0, 16)) == std::string::npos);
    }
    CHECK_FALSE(chunk_data(fixture.encrypted.get_chunk(record, 3)));
}

TEST_CASE("encryption does not affect in-flight and not replayable records") {
    EncryptionFixture fixture;
    fixture.set_keys(key_1);
    const auto token = fixture.claim_key(make_claim(make_id(1)));
    CHECK(require_record(fixture.encrypted.lookup(make_id(1))).state == core::State::in_flight);
    store::Complete complete;
    complete.token = token;
    complete.state = core::State::not_replayable;
    complete.cause = make_cause("too large");
    REQUIRE(write_status(fixture.encrypted.complete(complete)) == WriteResult::applied);
    CHECK(require_record(fixture.encrypted.lookup(make_id(1))).cause == make_cause("too large"));
    CHECK(is_absent(fixture.encrypted.lookup(make_id(2))));
}

TEST_CASE("plaintext records remain readable after encryption is enabled") {
    EncryptionFixture fixture;
    fixture.record(1, secret);
    fixture.record_chunks(2, {secret, "end"});
    CHECK(require_record(fixture.raw.lookup(make_id(1))).response->body == secret);
    fixture.set_keys(key_1);
    CHECK(require_record(fixture.encrypted.lookup(make_id(1))).response->body == secret);
    CHECK(chunk_data(fixture.encrypted.get_chunk(require_record(fixture.encrypted.lookup(make_id(2))), 0)) == secret);
}

TEST_CASE("a plaintext body chunk that resembles ciphertext is read back unchanged") {
    EncryptionFixture fixture;
    fixture.set_keys(key_1);
    fixture.record_chunks(1, {secret});
    const auto ciphertext = *chunk_data(fixture.raw.get_chunk(require_record(fixture.raw.lookup(make_id(1))), 0));
    const std::vector<std::string> chunks{ciphertext, ciphertext.substr(0, 1), "P" + secret, "P", "?"};
    const bool with_keys = GENERATE(true, false);
    if (!with_keys) fixture.clear_keys();
    fixture.record_chunks(2, chunks);
    fixture.set_keys(key_1);
    const auto record = require_record(fixture.encrypted.lookup(make_id(2)));
    for (std::uint32_t i = 0; i < chunks.size(); ++i)
        CHECK(chunk_data(fixture.encrypted.get_chunk(record, i)) == chunks[i]);
}

TEST_CASE("old records remain readable after key rotation while their key is listed") {
    EncryptionFixture fixture;
    fixture.set_keys(key_1);
    fixture.record(1, "old");
    fixture.set_keys(key_2 + key_1);
    fixture.record(2, "new");
    CHECK(require_record(fixture.encrypted.lookup(make_id(1))).response->body == "old");
    CHECK(require_record(fixture.encrypted.lookup(make_id(2))).response->body == "new");
    fixture.set_keys(key_2);
    CHECK(require_record(fixture.encrypted.lookup(make_id(2))).response->body == "new");
    CHECK(require_unreadable(fixture.encrypted.lookup(make_id(1))).find("k1, which is not in") != std::string::npos);
}

TEST_CASE("a body is readable if the key was rotated between its chunks") {
    EncryptionFixture fixture;
    fixture.set_keys(key_1);
    const auto token = fixture.claim_key(make_claim(make_id(1)));
    REQUIRE(write_status(fixture.encrypted.put_chunk(token, 0, "first")) == WriteResult::applied);
    fixture.set_keys(key_2 + key_1);
    REQUIRE(write_status(fixture.encrypted.put_chunk(token, 1, "second")) == WriteResult::applied);
    auto complete = make_completion(token, "");
    auto response = std::make_shared<core::StoredResponse>(*complete.response);
    response->chunks = 2;
    response->body_bytes = 11;
    complete.response = response;
    REQUIRE(write_status(fixture.encrypted.complete(complete)) == WriteResult::applied);
    const auto record = require_record(fixture.encrypted.lookup(make_id(1)));
    CHECK(chunk_data(fixture.encrypted.get_chunk(record, 0)) == "first");
    CHECK(chunk_data(fixture.encrypted.get_chunk(record, 1)) == "second");
}

TEST_CASE("a record that cannot be decrypted is reported as unreadable and retained") {
    EncryptionFixture fixture;
    fixture.set_keys(key_1);
    fixture.record(1, secret);
    fixture.record_chunks(2, {secret});
    const auto large = require_record(fixture.encrypted.lookup(make_id(2)));
    std::string expected_detail;
    SECTION("a different key has the same name") {
        fixture.set_keys(wrong_key_1);
        expected_detail = "key k1 in store.encryption_key_file differs from the key that encrypted the data";
    }
    SECTION("the key is not listed") {
        fixture.set_keys(key_2);
        expected_detail = "encrypted with key k1, which is not in store.encryption_key_file";
    }
    SECTION("no keys are configured") {
        fixture.clear_keys();
        expected_detail = "encrypted with key k1, but store.encryption_key_file is not set";
    }
    CHECK(require_unreadable(fixture.encrypted.lookup(make_id(1))) ==
          "record " + base::to_hex(make_id(1)) + " cannot be read: " + expected_detail);
    const auto claim = fixture.encrypted.claim(make_claim(make_id(1)));
    REQUIRE(claim.has_error());
    CHECK(claim.error().kind == StoreError::Kind::unreadable);
    const auto chunk = fixture.encrypted.get_chunk(large, 0);
    REQUIRE(chunk.has_error());
    CHECK(chunk.error().kind == StoreError::Kind::unreadable);
    CHECK(fixture.encrypted.observer.errors == 3);
    fixture.set_keys(key_1);
    CHECK(require_record(fixture.encrypted.lookup(make_id(1))).response->body == secret);
}

TEST_CASE("an encrypted response that was copied to another record is unreadable") {
    EncryptionFixture fixture;
    fixture.set_keys(key_1);
    fixture.record(1, secret);
    auto moved = *require_record(fixture.raw.lookup(make_id(1))).response;
    const std::string expected_detail =
        "decryption with key k1 failed: the data is corrupt, modified or from another record";
    SECTION("another record ID") { fixture.insert_raw(2, std::make_shared<core::StoredResponse>(moved)); }
    SECTION("the same ID reused after expiry") {
        fixture.database.advance(store::milliseconds(86'400'001));
        fixture.insert_raw(1, std::make_shared<core::StoredResponse>(moved));
    }
    const auto id = is_absent(fixture.raw.lookup(make_id(2))) ? make_id(1) : make_id(2);
    CHECK(require_unreadable(fixture.encrypted.lookup(id)).find(expected_detail) != std::string::npos);
}

/// Writes `ciphertexts` directly to the backend, completes the record normally and reads the chunks back. Returns the
/// plaintext of each chunk, or nullopt if it cannot be decrypted.
std::vector<std::optional<std::string>> decrypt_raw_chunks(EncryptionFixture& fixture, const store::FencingToken& token,
                                                           const std::vector<std::string>& ciphertexts) {
    auto complete = make_completion(token, "");
    auto response = std::make_shared<core::StoredResponse>(*complete.response);
    for (const auto& bytes : ciphertexts) {
        REQUIRE(write_status(fixture.raw.put_chunk(token, response->chunks++, bytes)) == WriteResult::applied);
        response->body_bytes += bytes.size();
    }
    complete.response = response;
    REQUIRE(write_status(fixture.encrypted.complete(complete)) == WriteResult::applied);
    const auto record = require_record(fixture.encrypted.lookup(token.id));
    std::vector<std::optional<std::string>> decrypted;
    for (std::uint32_t i = 0; i < ciphertexts.size(); ++i) {
        const auto chunk = fixture.encrypted.get_chunk(record, i);
        if (chunk.has_error()) CHECK(chunk.error().kind == StoreError::Kind::unreadable);
        decrypted.push_back(chunk.has_error() ? std::nullopt : *chunk);
    }
    return decrypted;
}

std::vector<std::string> encrypt_chunks(EncryptionFixture& fixture, std::uint32_t number,
                                        const std::vector<std::string>& chunks) {
    fixture.record_chunks(number, chunks);
    const auto record = require_record(fixture.raw.lookup(make_id(number)));
    std::vector<std::string> ciphertexts;
    for (std::uint32_t i = 0; i < chunks.size(); ++i)
        ciphertexts.push_back(*chunk_data(fixture.raw.get_chunk(record, i)));
    return ciphertexts;
}

TEST_CASE("encrypted body chunks that were copied to another record are unreadable") {
    EncryptionFixture fixture;
    fixture.set_keys(key_1);
    const auto ciphertexts = encrypt_chunks(fixture, 1, {secret, "another chunk"});
    auto claim = make_claim(make_id(2));
    SECTION("another record ID") {}
    SECTION("the same ID reused after expiry") {
        fixture.database.advance(store::milliseconds(86'400'001));
        claim = make_claim(make_id(1));
    }
    for (const auto& decrypted : decrypt_raw_chunks(fixture, fixture.claim_key(claim), ciphertexts))
        CHECK_FALSE(decrypted);
}

TEST_CASE("the type byte of a stored chunk selects how it is read") {
    EncryptionFixture fixture;
    CHECK(decrypt_raw_chunks(fixture, fixture.claim_key(make_claim(make_id(1))), {"Pbody", "Sbody", "body", ""}) ==
          std::vector<std::optional<std::string>>{"body", std::nullopt, std::nullopt, std::nullopt});
}

// All in-memory stores start with the same clock, so the record has the same creation time in both fixtures.
TEST_CASE("body chunks that are reordered or belong to another attempt are unreadable") {
    EncryptionFixture fixture;
    EncryptionFixture source;
    fixture.set_keys(key_1);
    source.set_keys(key_1);
    auto ciphertexts = encrypt_chunks(source, 1, {secret, "another chunk"});
    auto claim = make_claim(make_id(1));
    auto token = fixture.claim_key(claim);
    SECTION("unchanged chunks are readable") {
        CHECK(decrypt_raw_chunks(fixture, token, ciphertexts) ==
              std::vector<std::optional<std::string>>{secret, "another chunk"});
    }
    SECTION("reordered") {
        std::swap(ciphertexts[0], ciphertexts[1]);
        for (const auto& decrypted : decrypt_raw_chunks(fixture, token, ciphertexts)) CHECK_FALSE(decrypted);
    }
    SECTION("another attempt") {
        REQUIRE(write_status(fixture.encrypted.mark_unknown(token, "connection closed")) == WriteResult::applied);
        claim.owner = new_owner();
        claim.take_over_unknown = true;
        token.owner = claim.owner;
        token.attempt = require_claimed(fixture.encrypted.claim(claim)).attempt;
        REQUIRE(token.attempt == 2);
        for (const auto& decrypted : decrypt_raw_chunks(fixture, token, ciphertexts)) CHECK_FALSE(decrypted);
    }
}

TEST_CASE("a response with a tampered body or length is unreadable") {
    EncryptionFixture fixture;
    EncryptionFixture source;
    fixture.set_keys(key_1);
    source.set_keys(key_1);
    source.record(1, secret);
    auto response = *require_record(source.raw.lookup(make_id(1))).response;
    SECTION("an unchanged copy is readable") {
        fixture.insert_raw(1, std::make_shared<core::StoredResponse>(response));
        CHECK(require_record(fixture.encrypted.lookup(make_id(1))).response->body == secret);
        return;
    }
    SECTION("body removed") { response.body.clear(); }
    SECTION("body removed and length set to zero") {
        response.body.clear();
        response.body_bytes = 0;
    }
    SECTION("chunk count changed") { response.chunks = 1; }
    SECTION("body modified") { response.body.back() = static_cast<char>(response.body.back() ^ 1); }
    SECTION("head and body swapped") { std::swap(response.body, response.sealed_head); }
    fixture.insert_raw(1, std::make_shared<core::StoredResponse>(response));
    require_unreadable(fixture.encrypted.lookup(make_id(1)));
}

TEST_CASE("encrypted writes are rejected if the fencing token lacks the record's creation time") {
    EncryptionFixture fixture;
    fixture.set_keys(key_1);
    const auto claim = make_claim(make_id(1));
    require_claimed(fixture.encrypted.claim(claim));
    const auto stored = fixture.encrypted.complete(make_completion(make_token(claim), secret));
    REQUIRE(stored.has_error());
    CHECK(stored.error().kind == StoreError::Kind::rejected);
    CHECK(fixture.encrypted.put_chunk(make_token(claim), 0, secret).has_error());
}

/// Dequeues the only due request. The visibility timeout is zero, so the request can be dequeued again immediately.
store::DueRequest dequeue_one(Client& client) {
    auto dequeued = client.execute(store::DequeueDue{8, store::milliseconds(0)});
    REQUIRE(dequeued.size() == 1);
    return std::move(dequeued[0]);
}

TEST_CASE("a request is stored encrypted and dequeued unchanged") {
    EncryptionFixture fixture;
    fixture.set_keys(key_1);
    const auto body = GENERATE(values<std::string>({secret, ""}));
    const auto claim = with_request(make_claim(make_id(1)), body);
    auto request = std::make_shared<store::StoredRequest>(*claim.request);
    request->entity = std::string(32, 'e');
    request->sequence = "2026";
    auto ordered = claim;
    ordered.request = request;
    require_claimed(fixture.encrypted.claim(ordered));
    fixture.database.advance(std::chrono::hours(1));

    const auto stored = dequeue_one(fixture.raw).request;
    CHECK(stored.head.find("payments") == std::string::npos);
    CHECK(stored.body.find("secret") == std::string::npos);
    CHECK_FALSE(store::decode_request_head(stored.head));
    const auto decrypted = dequeue_one(fixture.encrypted).request;
    CHECK(decrypted.head == claim.request->head);
    CHECK(decrypted.body == body);
    CHECK(decrypted.entity == request->entity);
    CHECK(decrypted.sequence == "2026");
}

TEST_CASE("a plaintext stored request remains readable after encryption is enabled") {
    EncryptionFixture fixture;
    require_claimed(fixture.encrypted.claim(with_request(make_claim(make_id(1)), secret)));
    fixture.database.advance(std::chrono::hours(1));
    CHECK(dequeue_one(fixture.raw).request.body == secret);
    fixture.set_keys(key_1);
    CHECK(dequeue_one(fixture.encrypted).request.body == secret);
}

TEST_CASE("an undecryptable request is reported and retained without blocking other requests") {
    EncryptionFixture fixture;
    fixture.set_keys(key_1);
    require_claimed(fixture.encrypted.claim(with_request(make_claim(make_id(1)), "old")));
    fixture.set_keys(key_2);
    require_claimed(fixture.encrypted.claim(with_request(make_claim(make_id(2)), "new")));
    fixture.database.advance(std::chrono::hours(1));
    const auto dequeued = fixture.encrypted.execute(store::DequeueDue{8, std::chrono::hours(1)});
    REQUIRE(dequeued.size() == 1);
    CHECK(dequeued[0].request.body == "new");
    CHECK(fixture.encrypted.observer.errors == 1);
    CHECK(fixture.encrypted.execute(store::FindRequest{make_id(1)}));

    fixture.set_keys(key_2 + key_1);
    fixture.database.advance(std::chrono::hours(1));
    CHECK(fixture.encrypted.execute(store::DequeueDue{8, std::chrono::hours(1)}).size() == 2);
    CHECK(fixture.encrypted.observer.errors == 1);
}

TEST_CASE("a stored request that was moved or modified is not returned") {
    EncryptionFixture fixture;
    fixture.set_keys(key_1);
    require_claimed(fixture.encrypted.claim(with_request(make_claim(make_id(1)), secret)));
    fixture.database.advance(std::chrono::hours(1));
    auto stored = std::make_shared<store::StoredRequest>(dequeue_one(fixture.raw).request);
    auto id = make_id(1);
    SECTION("moved") { id = make_id(2); }
    SECTION("body removed") { stored->body.clear(); }
    SECTION("body modified") { stored->body.back() = static_cast<char>(stored->body.back() ^ 1); }
    SECTION("body replaced with the head") { stored->body = stored->head.substr(1); }
    REQUIRE(write_status(fixture.raw.delete_record(make_id(1))) == WriteResult::applied);
    auto claim = make_claim(id);
    claim.request = stored;
    stored->after = store::milliseconds(0);
    require_claimed(fixture.raw.claim(claim));
    CHECK(fixture.encrypted.execute(store::DequeueDue{}).empty());
    CHECK(fixture.encrypted.observer.errors == 1);
    CHECK(fixture.encrypted.execute(store::FindRequest{id}));
}

TEST_CASE("a listing decrypts response heads and omits those that it cannot decrypt") {
    EncryptionFixture fixture;
    fixture.set_keys(key_1);
    fixture.record(1, secret);
    fixture.record(2, secret);
    fixture.record_chunks(3, {secret});
    for (const auto& record : fixture.encrypted.execute(store::ListRecords{}).records) {
        REQUIRE(record.response);
        CHECK(record.response->status == 201);
        CHECK(record.response->fields == make_response("")->fields);
        CHECK(record.response->body_bytes == secret.size());
        CHECK(record.response->body.empty());
    }
    CHECK(fixture.encrypted.observer.errors == 0);

    fixture.set_keys(key_2);
    const auto listed = fixture.encrypted.execute(store::ListRecords{}).records;
    CHECK(listed.size() == 3);
    for (const auto& record : listed) CHECK(record.response == nullptr);
    CHECK(fixture.encrypted.observer.errors == 1);
}

}  // namespace
}  // namespace oncegate::test::encryption_encrypted_store_test
