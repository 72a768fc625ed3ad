// A batch's way through its rounds, played without a server: every step once with its reply, and once with that step
// failing (R57, R70).
#include "store/postgres/batch.hpp"

#include "store/record_codec.hpp"
#include "support/catch.hpp"
#include "support/store/pg_replies.hpp"

namespace oncegate::store::postgres_batch_test {
namespace {

using core::State;
using test::int2;
using test::int4;
using test::rows;
using Row = test::PgRow;

/// The generations that the batches below know of: the current one in slot 2, an older one in slot 1.
constexpr std::int64_t known_number = 7;

StatementCache& views() {
    static StatementCache made{SchemaOptions{}};
    return made;
}

std::shared_ptr<const PartitionSnapshot> view() {
    PartitionSet partitions;
    partitions.number = known_number;
    partitions.current = 2;
    partitions.older = {1};
    partitions.slots = 8;
    return views().learn(partitions);
}

const PgStatements& statements() { return *view()->statements; }
const PartitionStatements& here() { return statements().slots.at(2); }

RecordId id_of(std::uint8_t number) {
    RecordId id{};
    id[0] = number;
    return id;
}

std::string id_bytes(std::uint8_t number) {
    const auto id = id_of(number);
    return {id.begin(), id.end()};
}

Claim claim_of(std::uint8_t number) {
    Claim claim;
    claim.id = id_of(number);
    claim.owner = {number};
    return claim;
}

FencingToken fencing_token(std::uint8_t number) {
    FencingToken hold;
    hold.id = id_of(number);
    hold.owner = {number};
    return hold;
}

PgReply failed_with(const char* sqlstate) {
    PgReply reply;
    reply.error = PgError{sqlstate, "made by the test"};
    return reply;
}

Row claimed_row(std::uint8_t number, std::int32_t attempt = 1) { return {id_bytes(number), int4(attempt), pg_int8(0)}; }

Row verify_row(std::uint8_t number, std::uint8_t owner, State state, std::int16_t slot = 2,
               std::int64_t number_now = known_number) {
    std::string token(16, '\0');
    token[0] = static_cast<char>(owner);
    return {pg_int8(number_now), int2(slot), id_bytes(number), token, int4(1), int2(static_cast<std::int16_t>(state))};
}

/// What a statement that reads returns when it finds nothing.
Row nothing_found(std::int64_t number_now = known_number) { return {pg_int8(number_now)}; }

/// A row of `lookup`: an unknown record of the claim's own fingerprint, within its lifetime.
Row unknown_row(std::uint8_t number, PartitionId slot) {
    constexpr std::int64_t now = 1'800'000'000'000;
    StoredRecord stored;
    stored.state = State::unknown;
    stored.owner.fill(9);
    stored.fingerprint = encode_fingerprint(claim_of(number).fingerprint);
    stored.created_ms = stored.lease_until_ms = now - 1000;
    stored.expires_ms = stored.remembered_ms = now + 3'600'000;
    return test::record_row(known_number, now, slot, id_of(number), stored);
}

template <class... Reply>
PgReplies known(Reply... reply) {
    PgReplies replies;
    (replies.known.push_back(std::move(reply)), ...);
    return replies;
}

StoreError lost() { return StoreError{StoreError::Kind::unreachable, StoreError::Certainty::uncertain, "lost"}; }

const StoreError& fault_in(const std::vector<OperationResult>& results, std::size_t index) {
    REQUIRE(std::holds_alternative<StoreError>(results[index]));
    return std::get<StoreError>(results[index]);
}

TEST_CASE("a batch is one statement for each kind of operation in it") {
    const Batch batch = {claim_of(1), Release{fencing_token(2)}, claim_of(3), Lookup{id_of(4)}};
    PgBatch run(batch, view());
    const auto queries = run.next_round();
    REQUIRE(queries.size() == 3);
    CHECK(queries[0].sql == &statements().claim);
    CHECK(queries[1].sql == &here().release);
    CHECK(queries[2].sql == &statements().lookup);
    for (const auto& query : queries) CHECK(query.types.size() == query.values.size());
}

TEST_CASE("claims and completions share one commit, and part when one of the two fails") {
    const Batch batch = {Complete{fencing_token(1), State::completed, nullptr, {}}, Lookup{id_of(2)}, claim_of(3),
                         Release{fencing_token(4)}};
    PgBatch run(batch, view());
    auto queries = run.next_round();
    REQUIRE(queries.size() == 4);
    CHECK(queries[0].sql == &statements().claim);
    CHECK(queries[1].sql == &here().complete);
    CHECK_FALSE(queries[0].joins);
    CHECK(queries[1].joins);
    CHECK_FALSE((queries[2].joins || queries[3].joins));

    // Nothing is left of the completion, and nothing was wrong with it.
    run.take(known(failed_with("XX000"), PgReply{}, rows(20, {nothing_found()}), rows(1, {{id_bytes(4)}})));
    queries = run.next_round();
    REQUIRE(queries.size() == 1);
    CHECK(queries[0].sql == &here().complete);
    CHECK_FALSE(queries[0].joins);
    run.take(known(rows(1, {{id_bytes(1)}})));
    CHECK_FALSE(run.has_work());
    const auto results = run.results();
    CHECK(std::get<WriteResult>(results[0]) == WriteResult::applied);
    CHECK(fault_in(results, 2).certainty == StoreError::Certainty::not_applied);
}

TEST_CASE("claims that are all granted are done after one round") {
    const Batch batch = {claim_of(1), claim_of(2)};
    PgBatch run(batch, view());
    run.next_round();
    run.take(known(rows(3, {claimed_row(2), claimed_row(1)})));
    CHECK_FALSE(run.has_work());
    for (const auto& result : run.results()) CHECK(std::holds_alternative<Claimed>(std::get<ClaimOutcome>(result)));
}

TEST_CASE("a claim that took nothing asks what stands") {
    const Batch batch = {claim_of(1), claim_of(2)};
    PgBatch run(batch, view());
    run.next_round();
    run.take(known(rows(3, {claimed_row(1)})));
    REQUIRE(run.has_work());
    const auto queries = run.next_round();
    REQUIRE(queries.size() == 1);
    CHECK(queries[0].sql == &statements().lookup);
}

TEST_CASE("after a batch of retries claims look first, and what they do not find is tried") {
    const Batch batch = {claim_of(1), claim_of(2), claim_of(3), claim_of(4)};
    PgBatch retries(batch, view());
    CHECK(retries.next_round()[0].sql == &statements().claim);
    retries.take(known(rows(3, {claimed_row(4)})));
    retries.next_round();
    retries.take(known(rows(20, {unknown_row(1, 2), unknown_row(2, 2), unknown_row(3, 1)})));
    REQUIRE_FALSE(retries.has_work());
    REQUIRE(next_strategy(retries.results(), ClaimStrategy::try_first) == ClaimStrategy::look_first);

    PgBatch mixed(batch, view(), ClaimStrategy::look_first);
    auto queries = mixed.next_round();
    REQUIRE(queries.size() == 1);
    CHECK(queries[0].sql == &statements().lookup);
    mixed.take(known(rows(20, {unknown_row(1, 2), unknown_row(3, 1)})));
    queries = mixed.next_round();
    REQUIRE(queries.size() == 1);
    CHECK(queries[0].sql == &statements().claim);
    mixed.take(known(rows(3, {claimed_row(2), claimed_row(4)})));
    REQUIRE_FALSE(mixed.has_work());
    const auto results = mixed.results();
    CHECK(next_strategy(results, ClaimStrategy::look_first) == ClaimStrategy::try_first);
    for (const std::size_t place : {0, 2})
        CHECK(std::holds_alternative<Record>(std::get<ClaimOutcome>(results[place])));
    for (const std::size_t place : {1, 3})
        CHECK(std::holds_alternative<Claimed>(std::get<ClaimOutcome>(results[place])));
}

TEST_CASE("a few retries neither begin a storm nor end it") {
    const auto before = GENERATE(ClaimStrategy::try_first, ClaimStrategy::look_first);
    const Batch batch = {claim_of(1), claim_of(2), claim_of(3)};
    PgBatch run(batch, view(), before);
    if (before == ClaimStrategy::try_first) {
        run.next_round();
        run.take(known(rows(3, {})));
    }
    run.next_round();
    run.take(known(rows(20, {unknown_row(1, 2), unknown_row(2, 2), unknown_row(3, 2)})));
    REQUIRE_FALSE(run.has_work());
    CHECK(next_strategy(run.results(), before) == before);
}

TEST_CASE("a claim whose record comes and goes is given up in the end") {
    const Batch batch = {claim_of(1)};
    PgBatch run(batch, view());
    int rounds = 0;
    while (run.has_work()) {
        REQUIRE(++rounds < 100);
        const auto queries = run.next_round();
        const bool claims = queries[0].sql == &statements().claim;
        run.take(known(claims ? rows(3, {}) : rows(20, {nothing_found()})));
    }
    const auto results = run.results();
    CHECK(fault_in(results, 0).kind == StoreError::Kind::overloaded);
    CHECK(fault_in(results, 0).certainty == StoreError::Certainty::not_applied);
}

TEST_CASE("a claim that took over clears away what the earlier attempt wrote and survives a failure of that") {
    Batch batch = {claim_of(1)};
    std::get<Claim>(batch[0]).take_over_unknown = true;
    PgBatch run(batch, view());
    run.next_round();
    run.take(known(rows(3, {})));
    run.next_round();
    run.take(known(rows(20, {unknown_row(1, 1)})));
    auto queries = run.next_round();
    REQUIRE(queries.size() == 1);
    CHECK(queries[0].sql == &statements().slots.at(1).take);
    run.take(known(rows(3, {claimed_row(1, 2)})));
    queries = run.next_round();
    REQUIRE(queries.size() == 1);
    CHECK(queries[0].sql == &statements().drop_old_chunks);
    SECTION("done") { run.take(known(rows(0, {}))); }
    SECTION("failed") { run.take(known(failed_with("XX000"))); }
    SECTION("connection lost") {
        PgReplies replies;
        replies.broken = lost();
        run.take(replies);
        run.give_up(lost());
    }
    CHECK_FALSE(run.has_work());
    const auto results = run.results();
    REQUIRE(std::holds_alternative<ClaimOutcome>(results[0]));
    CHECK(std::get<Claimed>(std::get<ClaimOutcome>(results[0])).took_over);
}

TEST_CASE("a change that changed nothing is a repeat or stale by what is there", "[R68]") {
    const Batch batch = {Complete{fencing_token(1), State::completed, nullptr, {}},
                         Complete{fencing_token(2), State::completed, nullptr, {}},
                         Complete{fencing_token(3), State::completed, nullptr, {}}, Release{fencing_token(4)}};
    PgBatch run(batch, view());
    REQUIRE(run.next_round().size() == 2);
    run.take(known(rows(1, {}), rows(1, {})));
    const auto queries = run.next_round();
    REQUIRE(queries.size() == 1);
    CHECK(queries[0].sql == &statements().verify);
    run.take(known(rows(6, {verify_row(1, 1, State::completed), verify_row(2, 9, State::completed)})));
    CHECK_FALSE(run.has_work());
    const auto results = run.results();
    CHECK(std::get<WriteResult>(results[0]) == WriteResult::applied);  // its own earlier completion
    CHECK(std::get<WriteResult>(results[1]) == WriteResult::stale);    // another owner's
    CHECK(std::get<WriteResult>(results[2]) == WriteResult::stale);    // gone
    CHECK(std::get<WriteResult>(results[3]) == WriteResult::applied);  // gone is what a release wants
}

TEST_CASE("a change whose record lies in another generation is made there", "[R68]") {
    const Batch batch = {Complete{fencing_token(1), State::completed, nullptr, {}}};
    PgBatch run(batch, view());
    CHECK(run.next_round()[0].sql == &here().complete);
    run.take(known(rows(1, {})));
    CHECK(run.next_round()[0].sql == &statements().verify);
    run.take(known(rows(6, {verify_row(1, 1, State::in_flight, 1)})));
    CHECK_FALSE(run.wants_view());
    CHECK(run.next_round()[0].sql == &statements().slots.at(1).complete);
    run.take(known(rows(1, {{id_bytes(1)}})));
    CHECK_FALSE(run.has_work());
    CHECK(std::get<WriteResult>(run.results()[0]) == WriteResult::applied);
}

TEST_CASE("what was not found in generations of before is looked for in those of now", "[R56]") {
    const Batch batch = {claim_of(1), Renew{fencing_token(2)}, Lookup{id_of(3)}};
    PgBatch run(batch, view());
    REQUIRE(run.next_round().size() == 3);
    run.take(known(rows(3, {}), rows(1, {}), rows(20, {nothing_found(8)})));
    CHECK(run.wants_view());
    PartitionSet later;
    later.number = 8;
    later.current = 3;
    later.older = {2, 1};
    later.slots = 8;
    const auto fresh = views().learn(later);
    run.use(fresh);
    CHECK_FALSE(run.wants_view());
    // What was only to be read goes on with what is there now.
    run.next_round();
    run.take(known(rows(20, {nothing_found(8)}), rows(6, {verify_row(2, 2, State::in_flight, 2, 8)}),
                   rows(20, {nothing_found(8)})));
    const auto queries = run.next_round();
    REQUIRE(queries.size() == 2);
    CHECK(queries[0].sql == &fresh->statements->claim);
    CHECK(queries[1].sql == &fresh->statements->slots.at(2).renew);
    run.take(known(rows(3, {claimed_row(1)}), rows(1, {{id_bytes(2)}})));
    CHECK_FALSE(run.has_work());
}

TEST_CASE("generations that never stand still end in a fault that changed nothing") {
    const Batch batch = {Lookup{id_of(1)}};
    PgBatch run(batch, view());
    int rounds = 0;
    while (run.has_work()) {
        REQUIRE(++rounds < 100);
        if (run.wants_view()) run.use(view());
        run.next_round();
        run.take(known(rows(20, {nothing_found(99)})));
    }
    CHECK(fault_in(run.results(), 0).certainty == StoreError::Certainty::not_applied);
}

TEST_CASE("a deadlock is tried once more and then reported as undone") {
    const Batch batch = {claim_of(1), claim_of(2)};
    PgBatch run(batch, view());
    run.next_round();
    run.take(known(failed_with("40P01")));
    REQUIRE(run.has_work());
    REQUIRE(run.next_round().size() == 1);
    run.take(known(failed_with("40P01")));
    CHECK_FALSE(run.has_work());
    const auto results = run.results();
    CHECK(fault_in(results, 0).certainty == StoreError::Certainty::not_applied);
    CHECK(fault_in(results, 1).certainty == StoreError::Certainty::not_applied);
}

TEST_CASE("an error of one operation is found by running them singly") {
    const Batch batch = {claim_of(1), claim_of(2), claim_of(3)};
    PgBatch run(batch, view());
    run.next_round();
    run.take(known(failed_with("23514")));
    REQUIRE(run.next_round().size() == 3);
    run.take(known(rows(3, {claimed_row(1)}), failed_with("23514"), rows(3, {claimed_row(3)})));
    CHECK_FALSE(run.has_work());
    const auto results = run.results();
    CHECK(std::holds_alternative<ClaimOutcome>(results[0]));
    CHECK(fault_in(results, 1).kind == StoreError::Kind::refused);
    CHECK(std::holds_alternative<ClaimOutcome>(results[2]));
}

TEST_CASE("a server that has become read-only is to be left") {
    const Batch batch = {claim_of(1)};
    PgBatch run(batch, view());
    run.next_round();
    run.take(known(failed_with("25006")));
    CHECK(run.wants_reconnect());
    CHECK(fault_in(run.results(), 0).certainty == StoreError::Certainty::not_applied);
}

TEST_CASE("without a connection nothing was applied") {
    const Batch batch = {claim_of(1), Release{fencing_token(2)}};
    PgBatch run(batch, view());
    auto down = lost();
    down.certainty = StoreError::Certainty::not_applied;
    run.give_up(down);
    CHECK_FALSE(run.has_work());
    const auto results = run.results();
    CHECK(fault_in(results, 0).certainty == StoreError::Certainty::not_applied);
    CHECK(fault_in(results, 1).certainty == StoreError::Certainty::not_applied);
}

TEST_CASE("a connection lost at any statement leaves what is before it known and what is behind it uncertain",
          "[R57]") {
    const Batch batch = {claim_of(1), Release{fencing_token(2)}, Renew{fencing_token(3)}, Lookup{id_of(4)}};
    const std::size_t replies_before = GENERATE(0U, 1U, 2U, 3U);
    PgBatch run(batch, view());
    REQUIRE(run.next_round().size() == 4);
    PgReplies replies;
    if (replies_before > 0) replies.known.push_back(rows(3, {claimed_row(1)}));
    if (replies_before > 1) replies.known.push_back(rows(1, {{id_bytes(2)}}));
    if (replies_before > 2) replies.known.push_back(rows(1, {{id_bytes(3)}}));
    replies.broken = lost();
    run.take(replies);
    run.give_up(lost());
    CHECK_FALSE(run.has_work());
    const auto results = run.results();
    REQUIRE(results.size() == 4);
    for (std::size_t index = 0; index < 3; ++index) {
        if (index < replies_before) {
            CHECK_FALSE(std::holds_alternative<StoreError>(results[index]));
        } else {
            CHECK(fault_in(results, index).certainty == StoreError::Certainty::uncertain);
        }
    }
    CHECK(fault_in(results, 3).certainty == StoreError::Certainty::not_applied);  // a look-up changes nothing
}

TEST_CASE("a connection lost while asking what stands leaves the claim not applied", "[R57]") {
    const Batch batch = {claim_of(1)};
    PgBatch run(batch, view());
    run.next_round();
    run.take(known(rows(3, {})));
    if (GENERATE(true, false)) {
        run.next_round();
        PgReplies replies;
        replies.broken = lost();
        run.take(replies);
    }
    run.give_up(lost());
    CHECK(fault_in(run.results(), 0).certainty == StoreError::Certainty::not_applied);
}

}  // namespace
}  // namespace oncegate::store::postgres_batch_test
