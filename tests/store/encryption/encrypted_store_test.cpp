// Encryption at rest over real backends (R94): what lies below is unreadable, what comes back is what was recorded, and
// what was altered, moved or sealed with another key is refused as unreadable, never given out and never taken for
// nothing.
#include "store/encryption/encrypted_store.hpp"

#include "store/record_codec.hpp"
#include "support/catch.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::encryption_encrypted_store_test {
namespace {

using store::StoreError;
using store::WriteResult;

const auto both_kinds = {Kind::memory, Kind::sqlite};

const std::string key_1 = "k1:AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=\n";
const std::string key_2 = "k2:AgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgI=\n";
const std::string other_1 = "k1:AwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwM=\n";
const std::string secret = "a recognisable secret";

/// One database, seen sealed and as it lies.
class Sealed {
 public:
    explicit Sealed(Kind kind) : sut(make_store(kind)), raw(sut->database()), sealed(sut->database()) {
        sealed.store = store::make_encrypted_store(std::move(sealed.store), keys, sealed.observer);
    }

    void use(const std::string& lines) { keys.replace(*base::KeyRing::parse(lines, "keys")); }
    void use_none() { keys.replace(std::make_shared<const base::KeyRing>()); }

    /// A claim that was granted, as what its owner holds.
    store::FencingToken claimed_by(const store::Claim& claim) {
        auto token = hold_of(claim);
        token.created_ms = claimed(sealed.claim(claim)).created_ms;
        return token;
    }

    store::FencingToken record(std::uint32_t number, const std::string& body) {
        const auto token = claimed_by(claim_of(id_of(number)));
        REQUIRE(changed(sealed.complete(completion_of(token, body))) == WriteResult::applied);
        return token;
    }

    /// A record whose body lies in these pieces.
    store::FencingToken record_pieces(std::uint32_t number, const std::vector<std::string>& pieces) {
        const auto token = claimed_by(claim_of(id_of(number)));
        auto response = std::make_shared<core::StoredResponse>(*response_of(""));
        for (const auto& bytes : pieces) {
            REQUIRE(changed(sealed.put_chunk(token, response->chunks++, bytes)) == WriteResult::applied);
            response->body_bytes += bytes.size();
        }
        store::Complete complete;
        complete.token = token;
        complete.response = response;
        REQUIRE(changed(sealed.complete(complete)) == WriteResult::applied);
        return token;
    }

    /// As somebody would who writes to the database by hand: a response under another record, with another life.
    store::Record plant(std::uint32_t number, std::shared_ptr<const core::StoredResponse> response) {
        const auto claim = claim_of(id_of(number));
        claimed(raw.claim(claim));
        store::Complete complete;
        complete.token = hold_of(claim);
        complete.response = std::move(response);
        REQUIRE(changed(raw.complete(complete)) == WriteResult::applied);
        return found(raw.lookup(id_of(number)));
    }

    std::unique_ptr<StoreUnderTest> sut;
    base::CurrentKeys keys;
    Client raw;
    Client sealed;
};

std::string unreadable(const store::StoreResult<std::optional<store::Record>>& outcome) {
    REQUIRE(outcome.has_error());
    CHECK(outcome.error().kind == StoreError::Kind::unreadable);
    CHECK(outcome.error().certainty == StoreError::Certainty::not_applied);
    CHECK(outcome.error().detail.find(secret) == std::string::npos);
    return outcome.error().detail;
}

TEST_CASE("a recorded response lies sealed and comes back whole", "[R94][R74]") {
    Sealed both(GENERATE(values(both_kinds)));
    both.use(key_1);
    both.record(1, secret);

    const auto below = found(both.raw.lookup(id_of(1)));
    CHECK_FALSE(below.response->sealed_head.empty());
    CHECK(below.response->sealed_head.find("application/json") == std::string::npos);
    CHECK(below.response->body.find(secret) == std::string::npos);
    CHECK(below.response->fields.empty());
    CHECK(below.response->status == 0);
    CHECK(below.response->body_bytes == secret.size());

    const auto expected = response_of(secret);
    for (const auto& record : {found(both.sealed.lookup(id_of(1))), standing(both.sealed.claim(claim_of(id_of(1))))}) {
        CHECK(record.response->status == expected->status);
        CHECK(record.response->reason == expected->reason);
        CHECK(record.response->fields == expected->fields);
        CHECK(record.response->body == secret);
        CHECK(record.response->body_bytes == secret.size());
        CHECK(record.response->sealed_head.empty());
    }
}

TEST_CASE("an empty body and pieces of any bytes come back from under a seal", "[R94][R74]") {
    Sealed both(GENERATE(values(both_kinds)));
    both.use(key_1);
    both.record(1, "");
    CHECK(found(both.sealed.lookup(id_of(1))).response->body.empty());

    const std::vector<std::string> pieces{secret, std::string(100'000, '\0'), "end"};
    both.record_pieces(2, pieces);
    const auto record = found(both.sealed.lookup(id_of(2)));
    CHECK(record.response->chunks == 3);
    for (std::uint32_t i = 0; i < pieces.size(); ++i) {
        CHECK(piece(both.sealed.get_chunk(record, i)) == pieces[i]);
        CHECK(piece(both.raw.get_chunk(record, i))->find(pieces[i].substr(0, 16)) == std::string::npos);
    }
    CHECK_FALSE(piece(both.sealed.get_chunk(record, 3)));
}

TEST_CASE("a record without a response and one in flight are as they were", "[R94]") {
    Sealed both(GENERATE(values(both_kinds)));
    both.use(key_1);
    const auto token = both.claimed_by(claim_of(id_of(1)));
    CHECK(found(both.sealed.lookup(id_of(1))).state == core::State::in_flight);
    store::Complete complete;
    complete.token = token;
    complete.state = core::State::not_replayable;
    complete.reason = "too large";
    REQUIRE(changed(both.sealed.complete(complete)) == WriteResult::applied);
    CHECK(found(both.sealed.lookup(id_of(1))).reason == "too large");
    CHECK(is_absent(both.sealed.lookup(id_of(2))));
}

TEST_CASE("what lies in the clear is read by whoever has keys", "[R94]") {
    Sealed both(GENERATE(values(both_kinds)));
    both.record(1, secret);
    both.record_pieces(2, {secret, "end"});
    CHECK(found(both.raw.lookup(id_of(1))).response->body == secret);
    both.use(key_1);
    CHECK(found(both.sealed.lookup(id_of(1))).response->body == secret);
    CHECK(piece(both.sealed.get_chunk(found(both.sealed.lookup(id_of(2))), 0)) == secret);
}

TEST_CASE("a plain piece that looks like a sealed one comes back as it was", "[R94][R74]") {
    Sealed both(GENERATE(values(both_kinds)));
    both.use(key_1);
    both.record_pieces(1, {secret});
    const auto as_it_lies = *piece(both.raw.get_chunk(found(both.raw.lookup(id_of(1))), 0));
    const std::vector<std::string> pieces{as_it_lies, as_it_lies.substr(0, 17), as_it_lies.substr(0, 16),
                                          as_it_lies.substr(0, 16) + "P" + secret, as_it_lies.substr(0, 16) + "?"};
    const bool with_keys = GENERATE(true, false);
    if (!with_keys) both.use_none();
    both.record_pieces(2, pieces);
    both.use(key_1);
    const auto record = found(both.sealed.lookup(id_of(2)));
    for (std::uint32_t i = 0; i < pieces.size(); ++i) CHECK(piece(both.sealed.get_chunk(record, i)) == pieces[i]);
}

TEST_CASE("keys are rotated without losing a record", "[R94]") {
    Sealed both(GENERATE(values(both_kinds)));
    both.use(key_1);
    both.record(1, "old");
    both.use(key_2 + key_1);
    both.record(2, "new");
    CHECK(found(both.sealed.lookup(id_of(1))).response->body == "old");
    CHECK(found(both.sealed.lookup(id_of(2))).response->body == "new");
    both.use(key_2);
    CHECK(found(both.sealed.lookup(id_of(2))).response->body == "new");
    CHECK(unreadable(both.sealed.lookup(id_of(1))).find("k1, which is not in") != std::string::npos);
}

TEST_CASE("a body whose keys changed while it was stored is whole", "[R94]") {
    Sealed both(GENERATE(values(both_kinds)));
    both.use(key_1);
    const auto token = both.claimed_by(claim_of(id_of(1)));
    REQUIRE(changed(both.sealed.put_chunk(token, 0, "first")) == WriteResult::applied);
    both.use(key_2 + key_1);
    REQUIRE(changed(both.sealed.put_chunk(token, 1, "second")) == WriteResult::applied);
    auto complete = completion_of(token, "");
    auto response = std::make_shared<core::StoredResponse>(*complete.response);
    response->chunks = 2;
    response->body_bytes = 11;
    complete.response = response;
    REQUIRE(changed(both.sealed.complete(complete)) == WriteResult::applied);
    const auto record = found(both.sealed.lookup(id_of(1)));
    CHECK(piece(both.sealed.get_chunk(record, 0)) == "first");
    CHECK(piece(both.sealed.get_chunk(record, 1)) == "second");
}

TEST_CASE("a record that cannot be opened is unreadable and stays", "[R94]") {
    Sealed both(GENERATE(values(both_kinds)));
    both.use(key_1);
    both.record(1, secret);
    both.record_pieces(2, {secret});
    const auto large = found(both.sealed.lookup(id_of(2)));
    std::string told;
    SECTION("with another key of that name") {
        both.use(other_1);
        told = "key k1 of store.encryption_key_file is not the one that sealed it";
    }
    SECTION("with other keys") {
        both.use(key_2);
        told = "sealed with key k1, which is not in store.encryption_key_file";
    }
    SECTION("with no keys") {
        both.use_none();
        told = "sealed with key k1, and there is no store.encryption_key_file";
    }
    CHECK(unreadable(both.sealed.lookup(id_of(1))) == "record " + base::to_hex(id_of(1)) + " cannot be read: " + told);
    const auto claim = both.sealed.claim(claim_of(id_of(1)));
    REQUIRE(claim.has_error());
    CHECK(claim.error().kind == StoreError::Kind::unreadable);
    const auto chunk = both.sealed.get_chunk(large, 0);
    REQUIRE(chunk.has_error());
    CHECK(chunk.error().kind == StoreError::Kind::unreadable);
    CHECK(both.sealed.observer.faults == 3);
    both.use(key_1);
    CHECK(found(both.sealed.lookup(id_of(1))).response->body == secret);
}

TEST_CASE("a response that was moved to another record or changed is unreadable", "[R94]") {
    Sealed both(GENERATE(values(both_kinds)));
    both.use(key_1);
    both.record(1, secret);
    auto moved = *found(both.raw.lookup(id_of(1))).response;
    const std::string told = "what key k1 sealed is not what lies there: damaged, altered or moved";
    SECTION("to another record") { both.plant(2, std::make_shared<core::StoredResponse>(moved)); }
    SECTION("to a later life of its key") {
        both.sut->advance(store::milliseconds(86'400'001));
        both.plant(1, std::make_shared<core::StoredResponse>(moved));
    }
    const auto id = is_absent(both.raw.lookup(id_of(2))) ? id_of(1) : id_of(2);
    CHECK(unreadable(both.sealed.lookup(id)).find(told) != std::string::npos);
}

/// Completes with a head of its own over pieces that lie there; whether they open.
std::vector<std::optional<std::string>> opened_over(Sealed& both, const store::FencingToken& token,
                                                    const std::vector<std::string>& lying) {
    auto complete = completion_of(token, "");
    auto response = std::make_shared<core::StoredResponse>(*complete.response);
    for (const auto& bytes : lying) {
        REQUIRE(changed(both.raw.put_chunk(token, response->chunks++, bytes)) == WriteResult::applied);
        response->body_bytes += bytes.size();
    }
    complete.response = response;
    REQUIRE(changed(both.sealed.complete(complete)) == WriteResult::applied);
    const auto record = found(both.sealed.lookup(token.id));
    std::vector<std::optional<std::string>> opened;
    for (std::uint32_t i = 0; i < lying.size(); ++i) {
        const auto chunk = both.sealed.get_chunk(record, i);
        if (chunk.has_error()) CHECK(chunk.error().kind == StoreError::Kind::unreadable);
        opened.push_back(chunk.has_error() ? std::nullopt : *chunk);
    }
    return opened;
}

std::vector<std::string> pieces_as_they_lie(Sealed& both, std::uint32_t number,
                                            const std::vector<std::string>& pieces) {
    both.record_pieces(number, pieces);
    const auto record = found(both.raw.lookup(id_of(number)));
    std::vector<std::string> lying;
    for (std::uint32_t i = 0; i < pieces.size(); ++i) lying.push_back(*piece(both.raw.get_chunk(record, i)));
    return lying;
}

TEST_CASE("pieces that were moved to another record or another life of their key are unreadable", "[R94]") {
    Sealed both(GENERATE(values(both_kinds)));
    both.use(key_1);
    const auto lying = pieces_as_they_lie(both, 1, {secret, "another piece"});
    auto claim = claim_of(id_of(2));
    SECTION("another record") {}
    SECTION("a later life") {
        both.sut->advance(store::milliseconds(86'400'001));
        claim = claim_of(id_of(1));
    }
    for (const auto& opened : opened_over(both, both.claimed_by(claim), lying)) CHECK_FALSE(opened);
}

// Two stores in memory begin at the same time: the same record in both is of the same life.
TEST_CASE("pieces in another order or of another attempt are unreadable", "[R94]") {
    Sealed both(Kind::memory);
    Sealed twin(Kind::memory);
    both.use(key_1);
    twin.use(key_1);
    auto lying = pieces_as_they_lie(twin, 1, {secret, "another piece"});
    auto claim = claim_of(id_of(1));
    auto token = both.claimed_by(claim);
    SECTION("where they were") {
        CHECK(opened_over(both, token, lying) == std::vector<std::optional<std::string>>{secret, "another piece"});
    }
    SECTION("in another order") {
        std::swap(lying[0], lying[1]);
        for (const auto& opened : opened_over(both, token, lying)) CHECK_FALSE(opened);
    }
    SECTION("of another attempt") {
        REQUIRE(changed(both.sealed.mark_unknown(token, "broken off")) == WriteResult::applied);
        claim.owner = new_owner();
        claim.take_over_unknown = true;
        token.owner = claim.owner;
        token.attempt = claimed(both.sealed.claim(claim)).attempt;
        REQUIRE(token.attempt == 2);
        for (const auto& opened : opened_over(both, token, lying)) CHECK_FALSE(opened);
    }
}

TEST_CASE("a body that was taken away and a head that says another length are unreadable", "[R94]") {
    Sealed both(Kind::memory);
    both.use(key_1);
    both.record(1, secret);
    const auto lies = found(both.raw.lookup(id_of(1)));
    // The memory backend gives out what it holds: altering that is altering the record where it lies.
    auto& held = const_cast<core::StoredResponse&>(*lies.response);
    SECTION("taken away") { held.body.clear(); }
    SECTION("taken away, its length too") {
        held.body.clear();
        held.body_bytes = 0;
    }
    SECTION("other pieces") { held.chunks = 1; }
    SECTION("altered") { held.body.back() = static_cast<char>(held.body.back() ^ 1); }
    SECTION("head and body exchanged") { std::swap(held.body, held.sealed_head); }
    unreadable(both.sealed.lookup(id_of(1)));
}

TEST_CASE("nothing is sealed for a hold that does not name its life", "[R94]") {
    Sealed both(Kind::memory);
    both.use(key_1);
    const auto claim = claim_of(id_of(1));
    claimed(both.sealed.claim(claim));
    const auto stored = both.sealed.complete(completion_of(hold_of(claim), secret));
    REQUIRE(stored.has_error());
    CHECK(stored.error().kind == StoreError::Kind::refused);
    CHECK(both.sealed.put_chunk(hold_of(claim), 0, secret).has_error());
}

/// The one request that is due, and due again at once for whoever asks next.
store::DueRequest only_due(Client& client) {
    auto taken = client.ask(store::DequeueDue{8, store::milliseconds(0)});
    REQUIRE(taken.size() == 1);
    return std::move(taken[0]);
}

TEST_CASE("a kept request lies sealed and comes back whole", "[R94]") {
    Sealed both(GENERATE(values(both_kinds)));
    both.use(key_1);
    const auto body = GENERATE(values<std::string>({secret, ""}));
    const auto claim = keeping(claim_of(id_of(1)), body);
    auto request = std::make_shared<store::StoredRequest>(*claim.request);
    request->entity = std::string(32, 'e');
    request->sequence = "2026";
    auto ordered = claim;
    ordered.request = request;
    claimed(both.sealed.claim(ordered));
    both.sut->advance(std::chrono::hours(1));

    const auto below = only_due(both.raw).request;
    CHECK(below.head.find("payments") == std::string::npos);
    CHECK(below.body.find("secret") == std::string::npos);
    CHECK_FALSE(store::decode_request_head(below.head));
    const auto above = only_due(both.sealed).request;
    CHECK(above.head == claim.request->head);
    CHECK(above.body == body);
    CHECK(above.entity == request->entity);
    CHECK(above.sequence == "2026");
}

TEST_CASE("a request that was kept in the clear is read by whoever has keys", "[R94]") {
    Sealed both(GENERATE(values(both_kinds)));
    claimed(both.sealed.claim(keeping(claim_of(id_of(1)), secret)));
    both.sut->advance(std::chrono::hours(1));
    CHECK(only_due(both.raw).request.body == secret);
    both.use(key_1);
    CHECK(only_due(both.sealed).request.body == secret);
}

TEST_CASE("a request that cannot be opened is told of and stays and the others go on", "[R94]") {
    Sealed both(GENERATE(values(both_kinds)));
    both.use(key_1);
    claimed(both.sealed.claim(keeping(claim_of(id_of(1)), "old")));
    both.use(key_2);
    claimed(both.sealed.claim(keeping(claim_of(id_of(2)), "new")));
    both.sut->advance(std::chrono::hours(1));
    const auto taken = both.sealed.ask(store::DequeueDue{8, std::chrono::hours(1)});
    REQUIRE(taken.size() == 1);
    CHECK(taken[0].request.body == "new");
    CHECK(both.sealed.observer.faults == 1);
    CHECK(both.sealed.ask(store::FindRequest{id_of(1)}));

    both.use(key_2 + key_1);
    both.sut->advance(std::chrono::hours(1));
    CHECK(both.sealed.ask(store::DequeueDue{8, std::chrono::hours(1)}).size() == 2);
    CHECK(both.sealed.observer.faults == 1);
}

TEST_CASE("a request that was moved to another record or altered is not given out", "[R94]") {
    Sealed both(GENERATE(values(both_kinds)));
    both.use(key_1);
    claimed(both.sealed.claim(keeping(claim_of(id_of(1)), secret)));
    both.sut->advance(std::chrono::hours(1));
    auto lies = std::make_shared<store::StoredRequest>(only_due(both.raw).request);
    auto id = id_of(1);
    SECTION("moved") { id = id_of(2); }
    SECTION("its body taken away") { lies->body.clear(); }
    SECTION("its body altered") { lies->body.back() = static_cast<char>(lies->body.back() ^ 1); }
    SECTION("its body exchanged for its head") { lies->body = lies->head.substr(1); }
    REQUIRE(changed(both.raw.delete_record(id_of(1))) == WriteResult::applied);
    auto planted = claim_of(id);
    planted.request = lies;
    lies->after = store::milliseconds(0);
    claimed(both.raw.claim(planted));
    CHECK(both.sealed.ask(store::DequeueDue{}).empty());
    CHECK(both.sealed.observer.faults == 1);
    CHECK(both.sealed.ask(store::FindRequest{id}));
}

TEST_CASE("listed records show the heads of their sealed responses", "[R94]") {
    Sealed both(GENERATE(values(both_kinds)));
    both.use(key_1);
    both.record(1, secret);
    both.record(2, secret);
    both.record_pieces(3, {secret});
    for (const auto& record : both.sealed.ask(store::ListRecords{}).records) {
        REQUIRE(record.response);
        CHECK(record.response->status == 201);
        CHECK(record.response->fields == response_of("")->fields);
        CHECK(record.response->body_bytes == secret.size());
        CHECK(record.response->body.empty());
    }
    CHECK(both.sealed.observer.faults == 0);

    both.use(key_2);
    const auto listed = both.sealed.ask(store::ListRecords{}).records;
    CHECK(listed.size() == 3);
    for (const auto& record : listed) CHECK(record.response == nullptr);
    CHECK(both.sealed.observer.faults == 1);
}

}  // namespace
}  // namespace oncegate::test::encryption_encrypted_store_test
