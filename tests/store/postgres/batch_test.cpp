// Drives PgBatch through its rounds with simulated replies, covering the success and failure of each step.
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

/// The sequence number of the snapshot in these tests. Partition 2 is current, and partition 1 is older.
constexpr std::int64_t current_number = 7;

StatementCache& statement_cache() {
    static StatementCache cache{SchemaOptions{}};
    return cache;
}

std::shared_ptr<const PartitionSnapshot> snapshot() {
    PartitionSet partitions;
    partitions.number = current_number;
    partitions.current = 2;
    partitions.older = {1};
    partitions.count = 8;
    return statement_cache().update(partitions);
}

const PgStatements& statements() { return *snapshot()->statements; }
const PartitionStatements& current_statements() { return statements().by_partition.at(2); }

RecordId make_id(std::uint8_t number) {
    RecordId id{};
    id[0] = number;
    return id;
}

std::string id_bytes(std::uint8_t number) {
    const auto id = make_id(number);
    return {id.begin(), id.end()};
}

Claim make_claim(std::uint8_t number) {
    Claim claim;
    claim.id = make_id(number);
    claim.owner = {number};
    return claim;
}

FencingToken fencing_token(std::uint8_t number) {
    FencingToken token;
    token.id = make_id(number);
    token.owner = {number};
    return token;
}

PgReply error_reply(const char* sqlstate) {
    PgReply reply;
    reply.error = PgError{sqlstate, "injected error"};
    return reply;
}

Row claimed_row(std::uint8_t number, std::int32_t attempt = 1) { return {id_bytes(number), int4(attempt), pg_int8(0)}; }

Row verify_row(std::uint8_t number, std::uint8_t owner, State state, std::int16_t partition = 2,
               std::int64_t sequence_number = current_number) {
    std::string token(16, '\0');
    token[0] = static_cast<char>(owner);
    return {pg_int8(sequence_number),
            int2(partition),
            id_bytes(number),
            token,
            int4(1),
            int2(static_cast<std::int16_t>(state))};
}

/// Returns the row that a read statement produces if it finds no record.
Row not_found_row(std::int64_t sequence_number = current_number) { return {pg_int8(sequence_number)}; }

/// Returns a `lookup` row for an unexpired unknown record whose fingerprint matches the claim.
Row unknown_row(std::uint8_t number, PartitionId partition) {
    constexpr std::int64_t now = 1'800'000'000'000;
    StoredRecord stored;
    stored.state = State::unknown;
    stored.owner.fill(9);
    stored.fingerprint = encode_fingerprint(make_claim(number).fingerprint);
    stored.created_ms = stored.lease_until_ms = now - 1000;
    stored.expires_ms = stored.tombstone_until_ms = now + 3'600'000;
    return test::record_row(current_number, now, partition, make_id(number), stored);
}

template <class... Reply>
PgReplies make_replies(Reply... reply) {
    PgReplies replies;
    (replies.received.push_back(std::move(reply)), ...);
    return replies;
}

StoreError connection_lost() {
    return StoreError{StoreError::Kind::unreachable, StoreError::Certainty::uncertain, "lost"};
}

const StoreError& require_error(const std::vector<OperationResult>& results, std::size_t index) {
    REQUIRE(std::holds_alternative<StoreError>(results[index]));
    return std::get<StoreError>(results[index]);
}

TEST_CASE("a batch sends one statement for each kind of operation") {
    const Batch batch = {make_claim(1), Release{fencing_token(2)}, make_claim(3), Lookup{make_id(4)}};
    PgBatch run(batch, snapshot());
    const auto queries = run.next_round();
    REQUIRE(queries.size() == 3);
    CHECK(queries[0].sql == &statements().claim);
    CHECK(queries[1].sql == &current_statements().release);
    CHECK(queries[2].sql == &statements().lookup);
    for (const auto& query : queries) CHECK(query.types.size() == query.values.size());
}

TEST_CASE("claims and completions share a transaction and are separated if it fails") {
    const Batch batch = {Complete{fencing_token(1), State::completed, nullptr, {}}, Lookup{make_id(2)}, make_claim(3),
                         Release{fencing_token(4)}};
    PgBatch run(batch, snapshot());
    auto queries = run.next_round();
    REQUIRE(queries.size() == 4);
    CHECK(queries[0].sql == &statements().claim);
    CHECK(queries[1].sql == &current_statements().complete);
    CHECK_FALSE(queries[0].joins_previous);
    CHECK(queries[1].joins_previous);
    CHECK_FALSE((queries[2].joins_previous || queries[3].joins_previous));

    // The failed claim also aborts the valid completion, which must be retried separately.
    run.handle_replies(
        make_replies(error_reply("XX000"), PgReply{}, rows(20, {not_found_row()}), rows(1, {{id_bytes(4)}})));
    queries = run.next_round();
    REQUIRE(queries.size() == 1);
    CHECK(queries[0].sql == &current_statements().complete);
    CHECK_FALSE(queries[0].joins_previous);
    run.handle_replies(make_replies(rows(1, {{id_bytes(1)}})));
    CHECK_FALSE(run.has_work());
    const auto results = run.results();
    CHECK(std::get<WriteResult>(results[0]) == WriteResult::applied);
    CHECK(require_error(results, 2).certainty == StoreError::Certainty::not_applied);
}

TEST_CASE("a batch of successful claims needs one database round trip") {
    const Batch batch = {make_claim(1), make_claim(2)};
    PgBatch run(batch, snapshot());
    run.next_round();
    run.handle_replies(make_replies(rows(3, {claimed_row(2), claimed_row(1)})));
    CHECK_FALSE(run.has_work());
    for (const auto& result : run.results()) CHECK(std::holds_alternative<Claimed>(std::get<ClaimOutcome>(result)));
}

TEST_CASE("a claim that inserts no row looks up the existing record") {
    const Batch batch = {make_claim(1), make_claim(2)};
    PgBatch run(batch, snapshot());
    run.next_round();
    run.handle_replies(make_replies(rows(3, {claimed_row(1)})));
    REQUIRE(run.has_work());
    const auto queries = run.next_round();
    REQUIRE(queries.size() == 1);
    CHECK(queries[0].sql == &statements().lookup);
}

TEST_CASE("after a batch of already used keys, the next batch looks keys up first and inserts only missing ones") {
    const Batch batch = {make_claim(1), make_claim(2), make_claim(3), make_claim(4)};
    PgBatch retries(batch, snapshot());
    CHECK(retries.next_round()[0].sql == &statements().claim);
    retries.handle_replies(make_replies(rows(3, {claimed_row(4)})));
    retries.next_round();
    retries.handle_replies(make_replies(rows(20, {unknown_row(1, 2), unknown_row(2, 2), unknown_row(3, 1)})));
    REQUIRE_FALSE(retries.has_work());
    REQUIRE(next_strategy(retries.results(), ClaimStrategy::insert_first) == ClaimStrategy::lookup_first);

    PgBatch mixed(batch, snapshot(), ClaimStrategy::lookup_first);
    auto queries = mixed.next_round();
    REQUIRE(queries.size() == 1);
    CHECK(queries[0].sql == &statements().lookup);
    mixed.handle_replies(make_replies(rows(20, {unknown_row(1, 2), unknown_row(3, 1)})));
    queries = mixed.next_round();
    REQUIRE(queries.size() == 1);
    CHECK(queries[0].sql == &statements().claim);
    mixed.handle_replies(make_replies(rows(3, {claimed_row(2), claimed_row(4)})));
    REQUIRE_FALSE(mixed.has_work());
    const auto results = mixed.results();
    CHECK(next_strategy(results, ClaimStrategy::lookup_first) == ClaimStrategy::insert_first);
    for (const std::size_t index : {0, 2})
        CHECK(std::holds_alternative<Record>(std::get<ClaimOutcome>(results[index])));
    for (const std::size_t index : {1, 3})
        CHECK(std::holds_alternative<Claimed>(std::get<ClaimOutcome>(results[index])));
}

TEST_CASE("a few already used keys in a batch do not switch claims between insert-first and lookup-first") {
    const auto strategy = GENERATE(ClaimStrategy::insert_first, ClaimStrategy::lookup_first);
    const Batch batch = {make_claim(1), make_claim(2), make_claim(3)};
    PgBatch run(batch, snapshot(), strategy);
    if (strategy == ClaimStrategy::insert_first) {
        run.next_round();
        run.handle_replies(make_replies(rows(3, {})));
    }
    run.next_round();
    run.handle_replies(make_replies(rows(20, {unknown_row(1, 2), unknown_row(2, 2), unknown_row(3, 2)})));
    REQUIRE_FALSE(run.has_work());
    CHECK(next_strategy(run.results(), strategy) == strategy);
}

TEST_CASE("a claim fails eventually if its record is repeatedly created and deleted") {
    const Batch batch = {make_claim(1)};
    PgBatch run(batch, snapshot());
    int rounds = 0;
    while (run.has_work()) {
        REQUIRE(++rounds < 100);
        const auto queries = run.next_round();
        const bool claims = queries[0].sql == &statements().claim;
        run.handle_replies(make_replies(claims ? rows(3, {}) : rows(20, {not_found_row()})));
    }
    const auto results = run.results();
    CHECK(require_error(results, 0).kind == StoreError::Kind::overloaded);
    CHECK(require_error(results, 0).certainty == StoreError::Certainty::not_applied);
}

TEST_CASE("a takeover deletes old body chunks and succeeds even if that cleanup fails") {
    Batch batch = {make_claim(1)};
    std::get<Claim>(batch[0]).take_over_unknown = true;
    PgBatch run(batch, snapshot());
    run.next_round();
    run.handle_replies(make_replies(rows(3, {})));
    run.next_round();
    run.handle_replies(make_replies(rows(20, {unknown_row(1, 1)})));
    auto queries = run.next_round();
    REQUIRE(queries.size() == 1);
    CHECK(queries[0].sql == &statements().by_partition.at(1).reclaim);
    run.handle_replies(make_replies(rows(3, {claimed_row(1, 2)})));
    queries = run.next_round();
    REQUIRE(queries.size() == 1);
    CHECK(queries[0].sql == &statements().drop_old_chunks);
    SECTION("cleanup succeeds") { run.handle_replies(make_replies(rows(0, {}))); }
    SECTION("cleanup fails") { run.handle_replies(make_replies(error_reply("XX000"))); }
    SECTION("connection lost") {
        PgReplies replies;
        replies.connection_error = connection_lost();
        run.handle_replies(replies);
        run.fail_remaining(connection_lost());
    }
    CHECK_FALSE(run.has_work());
    const auto results = run.results();
    REQUIRE(std::holds_alternative<ClaimOutcome>(results[0]));
    CHECK(std::get<Claimed>(std::get<ClaimOutcome>(results[0])).took_over);
}

TEST_CASE("if a write matches no row, the record is read to decide whether the write was already applied or is stale",
          "[R68]") {
    const Batch batch = {Complete{fencing_token(1), State::completed, nullptr, {}},
                         Complete{fencing_token(2), State::completed, nullptr, {}},
                         Complete{fencing_token(3), State::completed, nullptr, {}}, Release{fencing_token(4)}};
    PgBatch run(batch, snapshot());
    REQUIRE(run.next_round().size() == 2);
    run.handle_replies(make_replies(rows(1, {}), rows(1, {})));
    const auto queries = run.next_round();
    REQUIRE(queries.size() == 1);
    CHECK(queries[0].sql == &statements().verify);
    run.handle_replies(make_replies(rows(6, {verify_row(1, 1, State::completed), verify_row(2, 9, State::completed)})));
    CHECK_FALSE(run.has_work());
    const auto results = run.results();
    CHECK(std::get<WriteResult>(results[0]) == WriteResult::applied);  // already completed by this owner
    CHECK(std::get<WriteResult>(results[1]) == WriteResult::stale);    // completed by another owner
    CHECK(std::get<WriteResult>(results[2]) == WriteResult::stale);    // no record
    CHECK(std::get<WriteResult>(results[3]) == WriteResult::applied);  // releasing a missing record succeeds
}

TEST_CASE("a write is retried against the older partition that contains its record", "[R68]") {
    const Batch batch = {Complete{fencing_token(1), State::completed, nullptr, {}}};
    PgBatch run(batch, snapshot());
    CHECK(run.next_round()[0].sql == &current_statements().complete);
    run.handle_replies(make_replies(rows(1, {})));
    CHECK(run.next_round()[0].sql == &statements().verify);
    run.handle_replies(make_replies(rows(6, {verify_row(1, 1, State::in_flight, 1)})));
    CHECK_FALSE(run.needs_snapshot());
    CHECK(run.next_round()[0].sql == &statements().by_partition.at(1).complete);
    run.handle_replies(make_replies(rows(1, {{id_bytes(1)}})));
    CHECK_FALSE(run.has_work());
    CHECK(std::get<WriteResult>(run.results()[0]) == WriteResult::applied);
}

TEST_CASE("operations are retried with an updated partition list after the partitions rotate", "[R56]") {
    const Batch batch = {make_claim(1), Renew{fencing_token(2)}, Lookup{make_id(3)}};
    PgBatch run(batch, snapshot());
    REQUIRE(run.next_round().size() == 3);
    run.handle_replies(make_replies(rows(3, {}), rows(1, {}), rows(20, {not_found_row(8)})));
    CHECK(run.needs_snapshot());
    PartitionSet later;
    later.number = 8;
    later.current = 3;
    later.older = {2, 1};
    later.count = 8;
    const auto fresh = statement_cache().update(later);
    run.set_snapshot(fresh);
    CHECK_FALSE(run.needs_snapshot());
    // The remaining reads use the updated partition list, so their replies carry its sequence number, 8.
    run.next_round();
    run.handle_replies(make_replies(rows(20, {not_found_row(8)}), rows(6, {verify_row(2, 2, State::in_flight, 2, 8)}),
                                    rows(20, {not_found_row(8)})));
    const auto queries = run.next_round();
    REQUIRE(queries.size() == 2);
    CHECK(queries[0].sql == &fresh->statements->claim);
    CHECK(queries[1].sql == &fresh->statements->by_partition.at(2).renew);
    run.handle_replies(make_replies(rows(3, {claimed_row(1)}), rows(1, {{id_bytes(2)}})));
    CHECK_FALSE(run.has_work());
}

TEST_CASE("an operation fails and is reported as not applied if its partition list is outdated on every retry") {
    const Batch batch = {Lookup{make_id(1)}};
    PgBatch run(batch, snapshot());
    int rounds = 0;
    while (run.has_work()) {
        REQUIRE(++rounds < 100);
        if (run.needs_snapshot()) run.set_snapshot(snapshot());
        run.next_round();
        run.handle_replies(make_replies(rows(20, {not_found_row(99)})));
    }
    CHECK(require_error(run.results(), 0).certainty == StoreError::Certainty::not_applied);
}

TEST_CASE("a deadlock is retried once and then reported as not applied") {
    const Batch batch = {make_claim(1), make_claim(2)};
    PgBatch run(batch, snapshot());
    run.next_round();
    run.handle_replies(make_replies(error_reply("40P01")));
    REQUIRE(run.has_work());
    REQUIRE(run.next_round().size() == 1);
    run.handle_replies(make_replies(error_reply("40P01")));
    CHECK_FALSE(run.has_work());
    const auto results = run.results();
    CHECK(require_error(results, 0).certainty == StoreError::Certainty::not_applied);
    CHECK(require_error(results, 1).certainty == StoreError::Certainty::not_applied);
}

TEST_CASE("after a constraint violation, operations are retried individually") {
    const Batch batch = {make_claim(1), make_claim(2), make_claim(3)};
    PgBatch run(batch, snapshot());
    run.next_round();
    run.handle_replies(make_replies(error_reply("23514")));
    REQUIRE(run.next_round().size() == 3);
    run.handle_replies(make_replies(rows(3, {claimed_row(1)}), error_reply("23514"), rows(3, {claimed_row(3)})));
    CHECK_FALSE(run.has_work());
    const auto results = run.results();
    CHECK(std::holds_alternative<ClaimOutcome>(results[0]));
    CHECK(require_error(results, 1).kind == StoreError::Kind::rejected);
    CHECK(std::holds_alternative<ClaimOutcome>(results[2]));
}

TEST_CASE("a read-only error causes a reconnect") {
    const Batch batch = {make_claim(1)};
    PgBatch run(batch, snapshot());
    run.next_round();
    run.handle_replies(make_replies(error_reply("25006")));
    CHECK(run.needs_reconnect());
    CHECK(require_error(run.results(), 0).certainty == StoreError::Certainty::not_applied);
}

TEST_CASE("without a database connection, all operations fail and are reported as not applied") {
    const Batch batch = {make_claim(1), Release{fencing_token(2)}};
    PgBatch run(batch, snapshot());
    auto error = connection_lost();
    error.certainty = StoreError::Certainty::not_applied;
    run.fail_remaining(error);
    CHECK_FALSE(run.has_work());
    const auto results = run.results();
    CHECK(require_error(results, 0).certainty == StoreError::Certainty::not_applied);
    CHECK(require_error(results, 1).certainty == StoreError::Certainty::not_applied);
}

TEST_CASE("after a lost database connection, only writes without a reply are reported as possibly applied", "[R57]") {
    const Batch batch = {make_claim(1), Release{fencing_token(2)}, Renew{fencing_token(3)}, Lookup{make_id(4)}};
    const std::size_t reply_count = GENERATE(0U, 1U, 2U, 3U);
    PgBatch run(batch, snapshot());
    REQUIRE(run.next_round().size() == 4);
    PgReplies replies;
    if (reply_count > 0) replies.received.push_back(rows(3, {claimed_row(1)}));
    if (reply_count > 1) replies.received.push_back(rows(1, {{id_bytes(2)}}));
    if (reply_count > 2) replies.received.push_back(rows(1, {{id_bytes(3)}}));
    replies.connection_error = connection_lost();
    run.handle_replies(replies);
    run.fail_remaining(connection_lost());
    CHECK_FALSE(run.has_work());
    const auto results = run.results();
    REQUIRE(results.size() == 4);
    for (std::size_t index = 0; index < 3; ++index) {
        if (index < reply_count) {
            CHECK_FALSE(std::holds_alternative<StoreError>(results[index]));
        } else {
            CHECK(require_error(results, index).certainty == StoreError::Certainty::uncertain);
        }
    }
    CHECK(require_error(results, 3).certainty == StoreError::Certainty::not_applied);  // a lookup does not write
}

TEST_CASE("a claim is reported as not applied if the connection is lost while reading the existing record", "[R57]") {
    const Batch batch = {make_claim(1)};
    PgBatch run(batch, snapshot());
    run.next_round();
    run.handle_replies(make_replies(rows(3, {})));
    if (GENERATE(true, false)) {
        run.next_round();
        PgReplies replies;
        replies.connection_error = connection_lost();
        run.handle_replies(replies);
    }
    run.fail_remaining(connection_lost());
    CHECK(require_error(run.results(), 0).certainty == StoreError::Certainty::not_applied);
}

}  // namespace
}  // namespace oncegate::store::postgres_batch_test
