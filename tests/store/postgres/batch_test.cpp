// Drives PgBatch through its rounds with simulated replies, covering the success and failure of each step.
#include "store/postgres/batch.hpp"

#include <algorithm>
#include <filesystem>

#include "store/record_codec.hpp"
#include "support/catch.hpp"
#include "support/store/pg_replies.hpp"

namespace oncegate::store::postgres_batch_test {
namespace {

using core::State;
using test::int8;
using Row = test::PgValues;
using Rows = std::vector<Row>;
using Certainty = StoreError::Certainty;

constexpr std::int64_t now = 1'800'000'000'000;

RecordId make_id(std::uint8_t number) {
    RecordId id{};
    id.fill(number);
    return id;
}

/// Returns the short ID of make_id(number).
std::string id_bytes(std::uint8_t number) { return std::string(15, static_cast<char>(number)); }

TryClaim make_claim(std::uint8_t number) {
    TryClaim claim;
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

Complete make_completion(std::uint8_t number) { return {fencing_token(number), State::not_replayable, nullptr, {}}; }

/// Returns the names of the statements, with " | " between transactions.
std::string describe(const std::vector<PgTransaction>& transactions) {
    std::string text;
    for (const auto& transaction : transactions) {
        if (!text.empty()) text += " |";
        for (const auto& query : transaction.queries) {
            const auto path = std::ranges::find(sql_files(), query.statement, &SqlFile::statement)->path;
            text.append(text.empty() ? "" : " ").append(std::filesystem::path(path).stem().string());
        }
    }
    return text;
}

/// Returns the reply to a transaction whose queries return `results`.
PgReply committed(std::initializer_list<Rows> results) {
    PgReply reply;
    for (const auto& result : results) reply.rows.push_back(test::pg_result(result));
    return reply;
}

/// Returns the reply to a transaction with one query.
PgReply rows(std::initializer_list<Row> values) { return committed({Rows(values)}); }

PgReply error_reply(const char* sqlstate, bool maybe_committed = false) {
    PgReply reply;
    reply.error = PgError{sqlstate, "injected error", maybe_committed};
    return reply;
}

Row id_row(std::uint8_t number) { return {id_bytes(number)}; }
Row claimed_row(std::uint8_t number, std::int64_t attempt = 1) { return {id_bytes(number), int8(attempt), int8(now)}; }

/// Returns a `lookup` row for a record with a TTL of one hour whose fingerprint matches the claim.
Row record_row(std::uint8_t number, State state = State::unknown, std::uint8_t owner = 99, std::int64_t age_ms = 1000) {
    StoredRecord stored;
    stored.state = state;
    stored.owner = {owner};
    stored.fingerprint = encode_fingerprint(make_claim(number).fingerprint);
    stored.created_ms = stored.lease_until_ms = now - age_ms;
    stored.ttl_ms = 3'600'000;
    return test::record_row(now, make_id(number), stored);
}

Row expired_row(std::uint8_t number) { return record_row(number, State::completed, 99, 3'600'000); }

template <class... Reply>
PgReplies make_replies(Reply... reply) {
    PgReplies replies;
    (replies.received.push_back(std::move(reply)), ...);
    return replies;
}

StoreError connection_lost() { return StoreError{StoreError::Kind::unreachable, Certainty::uncertain, "lost"}; }

const StoreError& require_error(const std::vector<CallResult>& results, std::size_t index) {
    REQUIRE(std::holds_alternative<StoreError>(results[index]));
    return std::get<StoreError>(results[index]);
}

bool is_claimed(const CallResult& result) { return std::holds_alternative<Claimed>(std::get<ClaimOutcome>(result)); }

TEST_CASE("a batch combines its claims, its completions and its lookups into one statement each") {
    Batch batch = {make_claim(1),      Renew{fencing_token(2)}, make_claim(3),      Lookup{make_id(4)},
                   make_completion(5), make_completion(6),      Lookup{make_id(7)}, Renew{fencing_token(8)}};
    CHECK(describe(PgBatch(batch).next_round()) == "claim_batch complete_batch | lookup_batch | renew renew");
}

TEST_CASE("a single claim or completion uses the single-row statement") {
    Batch batch = {make_completion(1), make_claim(2)};
    CHECK(describe(PgBatch(batch).next_round()) == "claim complete");
}

TEST_CASE("a batch locks its records in ID order") {
    Batch batch = {make_claim(4), Renew{fencing_token(3)}, make_claim(2), Renew{fencing_token(1)}};
    const auto transactions = PgBatch(batch).next_round();
    REQUIRE(describe(transactions) == "claim_batch | renew renew");
    CHECK(transactions[0].queries[0].parameters[0].bytes == pg_parameter(std::vector{make_id(2), make_id(4)}).bytes);
    CHECK(transactions[1].queries[0].parameters[0].bytes == id_bytes(1));
    CHECK(transactions[1].queries[1].parameters[0].bytes == id_bytes(3));
}

TEST_CASE("a stored request is written and deleted in the same transaction as its record") {
    auto claim = make_claim(1);
    claim.request = std::make_shared<const StoredRequest>();
    auto completion = make_completion(1);
    completion.token.stores_request = true;
    Batch claims = {claim};
    Batch completions = {completion};
    CHECK(describe(PgBatch(claims).next_round()) == "claim store_request");
    CHECK(describe(PgBatch(completions).next_round()) == "complete delete_orphaned_requests");
}

TEST_CASE("claims and completions share a transaction and are separated if one of them is rejected") {
    Batch batch = {make_completion(1), Lookup{make_id(2)}, make_claim(3), Renew{fencing_token(4)}};
    PgBatch run(batch);
    REQUIRE(describe(run.next_round()) == "claim complete | lookup | renew");

    // The rejected claim also aborts the valid completion, which must be retried separately.
    run.handle_replies(make_replies(error_reply("23514"), rows({}), rows({id_row(4)})));
    REQUIRE(describe(run.next_round()) == "claim | complete");
    run.handle_replies(make_replies(error_reply("23514"), rows({id_row(1)})));
    CHECK_FALSE(run.has_work());
    const auto results = run.results();
    CHECK(std::get<WriteResult>(results[0]) == WriteResult::applied);
    CHECK(require_error(results, 2).certainty == Certainty::not_applied);
}

TEST_CASE("a batch of successful claims needs one database round trip") {
    Batch batch = {make_claim(1), make_claim(2)};
    PgBatch run(batch);
    run.next_round();
    run.handle_replies(make_replies(rows({claimed_row(2), claimed_row(1)})));
    CHECK_FALSE(run.has_work());
    for (const auto& result : run.results()) CHECK(is_claimed(result));
}

TEST_CASE("a completion is repeated alone if a claim in its transaction fails for another reason than its data") {
    Batch batch = {make_claim(1), make_completion(2)};
    PgBatch run(batch);
    REQUIRE(describe(run.next_round()) == "claim complete");
    run.handle_replies(make_replies(error_reply(GENERATE("XX000", "57014"))));
    REQUIRE(describe(run.next_round()) == "complete");
    run.handle_replies(make_replies(rows({id_row(2)})));
    const auto results = run.results();
    CHECK(require_error(results, 0).certainty == Certainty::not_applied);
    CHECK(std::get<WriteResult>(results[1]) == WriteResult::applied);
}

TEST_CASE("after a lock timeout, trial runs find the locked record and the other operations share a commit") {
    Batch batch = {make_claim(1), make_claim(2), make_completion(3)};
    PgBatch run(batch);
    run.next_round();
    run.handle_replies(make_replies(error_reply("55P03")));
    const auto trials = run.next_round();
    REQUIRE(describe(trials) ==
            "shorten_lock_timeout claim | shorten_lock_timeout claim | shorten_lock_timeout complete");
    CHECK(std::ranges::all_of(trials, &PgTransaction::rolls_back));
    run.handle_replies(make_replies(rows({claimed_row(1)}), error_reply("55P03"), rows({id_row(3)})));
    const auto rest = run.next_round();
    REQUIRE(describe(rest) == "claim complete");
    CHECK_FALSE(rest.front().rolls_back);
    run.handle_replies(make_replies(error_reply("57P01")));
    const auto results = run.results();
    CHECK(require_error(results, 0).kind == StoreError::Kind::unreachable);  // A trial run does not claim the key.
    CHECK(require_error(results, 1).kind == StoreError::Kind::locked);
    CHECK(require_error(results, 1).certainty == Certainty::not_applied);
}

TEST_CASE("after a timeout on a table lock, the whole transaction is repeated once with a longer wait") {
    const auto table_lock = [] {
        auto reply = error_reply("55P03");
        reply.error->is_table_lock = true;
        return make_replies(std::move(reply));
    };
    Batch batch = {make_claim(1), make_claim(2)};
    PgBatch run(batch);
    run.next_round();
    run.handle_replies(table_lock());
    REQUIRE(describe(run.next_round()) == "extend_lock_timeout claim_batch");
    SECTION("the lock is released") {
        run.handle_replies(make_replies(committed({Rows(), Rows{claimed_row(1), claimed_row(2)}})));
        CHECK(std::ranges::all_of(run.results(), is_claimed));
        CHECK(run.lock_wait() == LockWait::extended);
    }
    SECTION("the table stays locked") {
        run.handle_replies(table_lock());
        CHECK(describe(run.next_round()) == "shorten_lock_timeout claim | shorten_lock_timeout claim");
        CHECK(run.lock_wait() == LockWait::suspended);
    }
}

TEST_CASE("a claim fails instead of replaying the record of another key with the same short ID") {
    auto claim = make_claim(1);
    claim.id.back() = 2;
    Batch batch = {claim};
    PgBatch run(batch, ClaimStrategy::lookup_first);
    run.next_round();
    run.handle_replies(make_replies(rows({record_row(1)})));
    CHECK(require_error(run.results(), 0).kind == StoreError::Kind::unreadable);
}

TEST_CASE("a claim that inserts no row looks up the existing record") {
    Batch batch = {make_claim(2), make_claim(1)};
    PgBatch run(batch);
    run.next_round();
    run.handle_replies(make_replies(rows({claimed_row(1)})));
    REQUIRE(describe(run.next_round()) == "lookup");
    run.handle_replies(make_replies(rows({record_row(2)})));
    REQUIRE_FALSE(run.has_work());
    const auto results = run.results();
    CHECK_FALSE(is_claimed(results[0]));
    CHECK(is_claimed(results[1]));
}

TEST_CASE("after a batch of already used keys, the next batch looks keys up first and inserts only missing ones") {
    Batch batch = {make_claim(1), make_claim(2), make_claim(3), make_claim(4)};
    PgBatch retries(batch);
    CHECK(describe(retries.next_round()) == "claim_batch");
    retries.handle_replies(make_replies(rows({claimed_row(4)})));
    retries.next_round();
    retries.handle_replies(make_replies(rows({record_row(1), record_row(2), record_row(3)})));
    REQUIRE_FALSE(retries.has_work());
    REQUIRE(next_strategy(retries.results(), ClaimStrategy::insert_first) == ClaimStrategy::lookup_first);

    PgBatch mixed(batch, ClaimStrategy::lookup_first);
    REQUIRE(describe(mixed.next_round()) == "lookup_batch");
    mixed.handle_replies(make_replies(rows({record_row(1), record_row(3)})));
    REQUIRE(describe(mixed.next_round()) == "claim_batch");
    mixed.handle_replies(make_replies(rows({claimed_row(2), claimed_row(4)})));
    REQUIRE_FALSE(mixed.has_work());
    const auto results = mixed.results();
    CHECK(next_strategy(results, ClaimStrategy::lookup_first) == ClaimStrategy::insert_first);
    for (std::size_t index = 0; index < results.size(); ++index) CHECK(is_claimed(results[index]) == (index % 2 == 1));
}

TEST_CASE("a few already used keys in a batch do not switch claims between insert-first and lookup-first") {
    const auto strategy = GENERATE(ClaimStrategy::insert_first, ClaimStrategy::lookup_first);
    Batch batch = {make_claim(1), make_claim(2), make_claim(3)};
    PgBatch run(batch, strategy);
    if (strategy == ClaimStrategy::insert_first) {
        run.next_round();
        run.handle_replies(make_replies(rows({})));
    }
    run.next_round();
    run.handle_replies(make_replies(rows({record_row(1), record_row(2), record_row(3)})));
    REQUIRE_FALSE(run.has_work());
    CHECK(next_strategy(run.results(), strategy) == strategy);
}

TEST_CASE("a claim fails eventually if its record is repeatedly created and deleted") {
    Batch batch = {make_claim(1)};
    PgBatch run(batch);
    for (int rounds = 0; run.has_work(); ++rounds) {
        REQUIRE(rounds < 100);
        CHECK(describe(run.next_round()) == (rounds % 2 == 0 ? "claim" : "lookup"));
        run.handle_replies(make_replies(rows({})));
    }
    const auto results = run.results();
    CHECK(require_error(results, 0).kind == StoreError::Kind::overloaded);
    CHECK(require_error(results, 0).certainty == Certainty::not_applied);
}

TEST_CASE("a claim takes over a record whose lease has expired") {
    Batch batch = {make_claim(1)};
    std::get<TryClaim>(batch[0]).take_over_unknown = true;
    PgBatch run(batch, ClaimStrategy::lookup_first);
    run.next_round();
    run.handle_replies(make_replies(rows({record_row(1)})));
    REQUIRE(describe(run.next_round()) == "take_over");
    run.handle_replies(make_replies(rows({claimed_row(1, 2)})));
    REQUIRE_FALSE(run.has_work());
    const auto claimed = std::get<Claimed>(std::get<ClaimOutcome>(run.results()[0]));
    CHECK(claimed.attempt == 2);
    CHECK(claimed.took_over);
    CHECK_FALSE(claimed.after_expiry);
}

TEST_CASE("a claim replaces an expired record in one transaction, unless another instance was first") {
    Batch batch = {make_claim(1)};
    PgBatch run(batch, ClaimStrategy::lookup_first);
    run.next_round();
    run.handle_replies(make_replies(rows({expired_row(1)})));
    REQUIRE(describe(run.next_round()) == "delete_record delete_orphaned_requests delete_orphaned_chunks claim");
    SECTION("this instance is first") {
        run.handle_replies(make_replies(committed({Rows(), Rows(), Rows(), Rows{claimed_row(1)}})));
        CHECK(std::get<Claimed>(std::get<ClaimOutcome>(run.results()[0])).after_expiry);
    }
    SECTION("another instance is first") {
        run.handle_replies(make_replies(committed({Rows(), Rows(), Rows(), Rows()})));
        REQUIRE(describe(run.next_round()) == "lookup");
        run.handle_replies(make_replies(rows({record_row(1)})));
        CHECK_FALSE(is_claimed(run.results()[0]));
    }
    CHECK_FALSE(run.has_work());
}

TEST_CASE("if a write matches no row, the record is read to decide whether the write was already applied or is stale") {
    Batch batch = {make_completion(1), make_completion(2), make_completion(3), Release{fencing_token(4)}};
    PgBatch run(batch);
    REQUIRE(describe(run.next_round()) == "complete_batch | release delete_orphaned_requests delete_orphaned_chunks");
    run.handle_replies(make_replies(rows({}), committed({Rows(), Rows(), Rows()})));
    REQUIRE(describe(run.next_round()) == "lookup_batch");
    run.handle_replies(make_replies(rows({record_row(1, State::completed, 1), record_row(2, State::completed, 9)})));
    // The earlier writes may be visible without being replicated.
    REQUIRE(describe(run.next_round()) == "lookup insert_marker delete_marker lookup insert_marker delete_marker");
    run.handle_replies(
        make_replies(committed({Rows{record_row(1, State::completed, 1)}, Rows(), Rows(), Rows(), Rows(), Rows()})));
    CHECK_FALSE(run.has_work());
    const auto results = run.results();
    CHECK(std::get<WriteResult>(results[0]) == WriteResult::applied);  // already completed by this owner
    CHECK(std::get<WriteResult>(results[1]) == WriteResult::stale);    // completed by another owner
    CHECK(std::get<WriteResult>(results[2]) == WriteResult::stale);    // no record
    CHECK(std::get<WriteResult>(results[3]) == WriteResult::applied);  // releasing a missing record succeeds
}

TEST_CASE("a repeated claim is not granted unless its record is replicated") {
    Batch batch = {make_claim(1)};
    PgBatch run(batch, ClaimStrategy::lookup_first);
    run.next_round();
    run.handle_replies(make_replies(rows({record_row(1, State::in_flight, 1, -1000)})));
    REQUIRE(describe(run.next_round()) == "lookup insert_marker delete_marker");
    run.handle_replies(PgReplies{{}, connection_lost()});
    CHECK(std::holds_alternative<StoreError>(run.results()[0]));
}

TEST_CASE("deleting a missing record succeeds only if its absence is replicated") {
    Batch batch = {Delete{make_id(1)}};
    PgBatch run(batch);
    REQUIRE(describe(run.next_round()) == "lookup");
    run.handle_replies(make_replies(rows({})));
    REQUIRE(describe(run.next_round()) == "lookup insert_marker delete_marker");
    SECTION("the check commits") {
        run.handle_replies(make_replies(committed({Rows(), Rows(), Rows()})));
        CHECK(std::get<WriteResult>(run.results()[0]) == WriteResult::applied);
    }
    SECTION("the connection is lost") {
        run.handle_replies(PgReplies{{}, connection_lost()});
        CHECK(std::holds_alternative<StoreError>(run.results()[0]));
    }
}

TEST_CASE("a write that matches no row is repeated if its attempt owns the record again") {
    Batch batch = {make_completion(1)};
    PgBatch run(batch);
    CHECK(describe(run.next_round()) == "complete");
    run.handle_replies(make_replies(rows({})));
    CHECK(describe(run.next_round()) == "lookup");
    run.handle_replies(make_replies(rows({record_row(1, State::unknown, 1)})));
    CHECK(describe(run.next_round()) == "complete");
    run.handle_replies(make_replies(rows({id_row(1)})));
    CHECK_FALSE(run.has_work());
    CHECK(std::get<WriteResult>(run.results()[0]) == WriteResult::applied);
}

const std::vector<std::string> two_partitions = {"even", "odd"};

/// Returns the partition of each statement in a transaction.
std::string partitions_of(const PgTransaction& transaction) {
    std::string text;
    for (const auto& query : transaction.queries) text.append(text.empty() ? "" : " ").append(query.partition);
    return text;
}

TEST_CASE("on Citus, claims, completions and lookups share one statement each for each partition") {
    Batch batch = {make_claim(3),      make_claim(2),      make_claim(1),
                   make_completion(4), make_completion(5), Lookup{make_id(7)},
                   Lookup{make_id(8)}, Lookup{make_id(9)}, Release{fencing_token(11)}};
    PgBatch run(batch, ClaimStrategy::insert_first, two_partitions);
    const auto round = run.next_round();
    REQUIRE(describe(round) ==
            "claim complete claim_partition complete | lookup lookup_batch | "
            "release delete_orphaned_requests delete_orphaned_chunks");
    CHECK(partitions_of(round[0]) == "even even odd odd");
    CHECK(partitions_of(round[1]) == "even odd");
    CHECK(partitions_of(round[2]) == "odd odd odd");
}

TEST_CASE("on Citus, the later rounds of an operation stay in its partition") {
    Batch batch = {make_claim(1), make_claim(2)};
    PgBatch run(batch, ClaimStrategy::insert_first, two_partitions);
    REQUIRE(describe(run.next_round()) == "claim claim");
    run.handle_replies(make_replies(committed({Rows(), Rows()})));
    CHECK(partitions_of(run.next_round().at(0)) == "even odd");
    run.handle_replies(make_replies(committed({Rows{expired_row(2)}, Rows{record_row(1)}})));
    CHECK(partitions_of(run.next_round().at(0)) == "even even even even");
}

TEST_CASE("a failed commit on Citus is reported as possibly applied for all its writes") {
    Batch batch = {make_claim(1), make_claim(2), Lookup{make_id(3)}};
    PgBatch run(batch, ClaimStrategy::insert_first, two_partitions);
    REQUIRE(describe(run.next_round()) == "claim claim | lookup");
    auto failed_commit = error_reply("08006", true);
    failed_commit.failed_query = 2;
    run.handle_replies(make_replies(std::move(failed_commit), error_reply("08006", true)));
    CHECK_FALSE(run.has_work());
    const auto results = run.results();
    CHECK(require_error(results, 0).certainty == Certainty::uncertain);
    CHECK(require_error(results, 1).certainty == Certainty::uncertain);
    CHECK(require_error(results, 2).certainty == Certainty::not_applied);  // a lookup does not write
}

TEST_CASE("a deadlock is retried a limited number of times and then reported as not applied") {
    Batch batch = {make_claim(1), make_claim(2)};
    PgBatch run(batch);
    for (unsigned tries = 0; tries <= max_transaction_retries; ++tries) {
        REQUIRE(describe(run.next_round()) == "claim_batch");
        run.handle_replies(make_replies(error_reply("40P01")));
    }
    CHECK_FALSE(run.has_work());
    const auto results = run.results();
    CHECK(require_error(results, 0).certainty == Certainty::not_applied);
    CHECK(require_error(results, 1).certainty == Certainty::not_applied);
}

TEST_CASE("after a constraint violation, operations are retried individually") {
    Batch batch = {make_claim(1), make_claim(2), make_claim(3)};
    PgBatch run(batch);
    run.next_round();
    run.handle_replies(make_replies(error_reply("23514")));
    REQUIRE(describe(run.next_round()) == "claim | claim | claim");
    run.handle_replies(make_replies(rows({claimed_row(1)}), error_reply("23514"), rows({claimed_row(3)})));
    CHECK_FALSE(run.has_work());
    const auto results = run.results();
    CHECK(is_claimed(results[0]));
    CHECK(require_error(results, 1).kind == StoreError::Kind::rejected);
    CHECK(is_claimed(results[2]));
}

TEST_CASE("a read-only error is not retried and is reported as not applied") {
    Batch batch = {make_claim(1)};
    PgBatch run(batch);
    run.next_round();
    run.handle_replies(make_replies(error_reply("25006")));
    CHECK_FALSE(run.has_work());
    CHECK(require_error(run.results(), 0).certainty == Certainty::not_applied);
}

TEST_CASE("operations that were never sent are reported as not applied") {
    Batch batch = {make_claim(1), Release{fencing_token(2)}};
    PgBatch run(batch);
    run.fail_remaining(connection_lost());
    CHECK_FALSE(run.has_work());
    const auto results = run.results();
    CHECK(require_error(results, 0).certainty == Certainty::not_applied);
    CHECK(require_error(results, 1).certainty == Certainty::not_applied);
}

TEST_CASE("after a lost database connection, only writes without a reply are reported as possibly applied") {
    Batch batch = {make_claim(1), Lookup{make_id(2)}, Renew{fencing_token(3)}};
    const std::size_t reply_count = GENERATE(0U, 1U, 2U);
    PgBatch run(batch);
    REQUIRE(describe(run.next_round()) == "claim | lookup | renew");
    auto replies = make_replies(rows({claimed_row(1)}), rows({}));
    replies.received.resize(reply_count);
    replies.connection_error = connection_lost();
    run.handle_replies(replies);
    run.fail_remaining(connection_lost());
    CHECK_FALSE(run.has_work());
    const auto results = run.results();
    for (std::size_t index = 0; index < batch.size(); ++index) {
        if (index < reply_count) {
            CHECK_FALSE(std::holds_alternative<StoreError>(results[index]));
        } else {
            const bool is_read = std::holds_alternative<Lookup>(batch[index]);
            CHECK(require_error(results, index).certainty == (is_read ? Certainty::not_applied : Certainty::uncertain));
        }
    }
}

TEST_CASE("a claim is reported as not applied if the connection is lost while reading the existing record") {
    Batch batch = {make_claim(1)};
    PgBatch run(batch);
    run.next_round();
    run.handle_replies(make_replies(rows({})));
    if (GENERATE(true, false)) {
        run.next_round();
        PgReplies replies;
        replies.connection_error = connection_lost();
        run.handle_replies(replies);
    }
    run.fail_remaining(connection_lost());
    CHECK(require_error(run.results(), 0).certainty == Certainty::not_applied);
}

}  // namespace
}  // namespace oncegate::store::postgres_batch_test
