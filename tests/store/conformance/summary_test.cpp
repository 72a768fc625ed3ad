// Checks that every store keeps the request summary for as long as the record, and supports the searches of operators.
#include "base/system_resources.hpp"
#include "core/credentials/binding.hpp"
#include "support/catch.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::conformance_summary_test {
namespace {

using store::WriteResult;
using namespace std::chrono_literals;

store::TryClaim claim_with_summary(std::string summary) {
    auto claim = make_claim(make_id(1));
    claim.summary = std::move(summary);
    return claim;
}

TEST_CASE("a record has the host name of its latest attempt, also after a takeover is given back") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto first = make_claim(make_id(1));
    require_claimed(client.claim(first));
    REQUIRE_FALSE(base::host_name().empty());
    CHECK(client.execute(store::ListRecords{}).records.at(0).instance == base::host_name());

    sut->advance(2min);
    auto earlier = store::ended_attempt(require_record(client.lookup(first.id)));
    CHECK(earlier.instance == base::host_name());
    for (const auto* host : {"another-host", ""}) {
        auto takeover = make_claim(first.id);
        takeover.take_over_unknown = true;
        require_claimed(client.claim(takeover));
        CHECK(require_record(client.lookup(first.id)).instance == base::host_name());
        earlier.instance = host;
        client.execute(store::MarkUnknown{make_token(takeover, 2), make_cause("probe"), earlier});
        CHECK(require_record(client.lookup(first.id)).instance == host);
    }
}

TEST_CASE("a record keeps the summary of its first attempt until it expires") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const std::string first("\1first\0\xFF", 8);
    auto claim = claim_with_summary(first);
    claim.tombstone = 24h;
    require_claimed(client.claim(claim));
    CHECK(require_record(client.lookup(claim.id)).summary == first);

    sut->advance(2min);
    auto takeover = claim_with_summary("second");
    takeover.take_over_unknown = true;
    require_claimed(client.claim(takeover));
    REQUIRE(write_status(client.complete(make_completion(make_token(takeover, 2), "x"))) == WriteResult::applied);
    CHECK(client.execute(store::ListRecords{}).records.at(0).summary == first);

    sut->advance(25h);
    CHECK(require_record(client.lookup(claim.id)).summary.empty());
    if (GENERATE(false, true)) reap_all(client);
    require_claimed(client.claim(claim_with_summary("third")));
    CHECK(require_record(client.lookup(claim.id)).summary == "third");
}

TEST_CASE("a listing is limited to a range of creation times") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    std::vector<std::int64_t> times;
    for (std::uint32_t number = 0; number < 4; ++number) {
        times.push_back(require_claimed(client.claim(make_claim(make_id(number)))).created_ms);
        sut->advance(1h);
    }
    store::ListRecords query;
    query.created_from_ms = times[1];
    query.created_until_ms = times[3];
    query.limit = 1;
    if (GENERATE(false, true)) query.states = {core::State::unknown};
    std::vector<store::RecordId> ids;
    do {
        const auto page = client.execute(query);
        for (const auto& record : page.records) ids.push_back(record.id);
        query.cursor = page.next;
    } while (!query.cursor.empty());
    CHECK_THAT(ids, Catch::Matchers::UnorderedEquals(std::vector{make_id(1), make_id(2)}));
}

TEST_CASE("a listing of a period continues past a record that was created while the clock was wrong") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto create = [&](std::uint32_t number) {
        return require_claimed(client.claim(make_claim(make_id(number)))).created_ms;
    };
    const auto error = GENERATE(-5h, 5h);
    store::ListRecords query;
    query.created_from_ms = create(0);
    sut->advance(error);
    create(1);
    sut->advance(-error);
    query.created_until_ms = create(2) + 1;
    sut->advance(1h);
    std::vector<store::RecordId> ids;
    do {
        const auto page = client.execute(query);
        for (const auto& record : page.records) ids.push_back(record.id);
        query.cursor = page.next;
    } while (!query.cursor.empty());
    CHECK_THAT(ids, Catch::Matchers::UnorderedEquals(std::vector{make_id(0), make_id(2)}));
}

TEST_CASE("a deletion does not apply to a later use of the key") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto claim = make_claim(make_id(1));
    const auto created_ms = require_claimed(client.claim(claim)).created_ms;
    REQUIRE(write_status(client.complete(make_completion(make_token(claim), "x"))) == WriteResult::applied);
    const auto remove = [&](std::int64_t expected_ms) {
        return write_status(run(client.io, client.store->execute(store::Delete{claim.id, false, expected_ms})));
    };
    CHECK(remove(created_ms - 1) == WriteResult::stale);
    CHECK(require_record(client.lookup(claim.id)).state == core::State::completed);
    CHECK(remove(created_ms) == WriteResult::applied);
}

TEST_CASE("open records, queued requests and dead letters are counted") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    CHECK(client.execute(store::CountRecords{}).value().unknown == 0);
    auto expired = make_claim(make_id(0));
    expired.ttl = 1min;
    require_claimed(client.claim(expired));
    require_claimed(client.claim(make_claim(make_id(1))));
    for (const std::uint32_t number : {2U, 3U, 4U})
        require_claimed(client.claim(with_request(make_claim(make_id(number)))));
    sut->advance(5min);
    REQUIRE(client.execute(store::Reschedule{make_id(4), {}, {std::nullopt, make_cause("retries exhausted")}}) ==
            WriteResult::applied);
    require_claimed(client.claim(make_claim(make_id(5))));

    const auto counts = client.execute(store::CountRecords{}).value();
    CHECK(counts.in_flight == 3);
    CHECK(counts.queued == 2);
    CHECK(counts.unknown == 2);
    CHECK(counts.dead_letters == 1);
}

TEST_CASE("an unknown outcome with an operation ID is not counted as blocked") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto with_receipt = [](std::uint32_t number) {
        auto claim = make_claim(make_id(number));
        claim.fingerprint.credentials = core::bind_credentials({{}, {}, "key"}, core::CredentialSet::all);
        core::add_operation_id(claim.id, claim.fingerprint);
        return claim;
    };
    for (const std::uint32_t number : {0U, 1U, 2U}) require_claimed(client.claim(with_receipt(number)));
    for (const std::uint32_t number : {3U, 4U}) require_claimed(client.claim(with_request(with_receipt(number))));
    require_claimed(client.claim(make_claim(make_id(6))));
    sut->advance(30min);
    REQUIRE(client.execute(store::Reschedule{make_id(4), {}, {std::nullopt, make_cause("retries exhausted")}}) ==
            WriteResult::applied);
    require_claimed(client.claim(with_receipt(5)));

    const auto counts = client.execute(store::CountRecords{}).value();
    CHECK(counts.in_flight == 2);
    CHECK(counts.unknown == 5);
    CHECK(counts.with_receipts == 3);
    CHECK(counts.dead_letters == 1);
    CHECK(counts.blocked() == 1);
}

}  // namespace
}  // namespace oncegate::test::conformance_summary_test
