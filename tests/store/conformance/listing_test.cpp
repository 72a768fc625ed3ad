// Walks through the records of a store, on every store alike: page by page to the end, by state, by route, by scope.
#include <algorithm>
#include <functional>

#include "support/catch.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::conformance_listing_test {
namespace {

using core::State;
using store::ListRecords;
using store::WriteResult;
using namespace std::chrono_literals;

/// Where nothing changes by itself: turning generations carry records about, and a walk is no snapshot.
const auto quiet_stores = {Kind::memory, Kind::sqlite, Kind::postgres, Kind::distributed};

/// Every record of the walk, in its order. `between` is called with each page.
std::vector<store::Record> walk(Client& client, ListRecords wanted,
                                const std::function<void(const ListRecords::Page&)>& between = {}) {
    std::vector<store::Record> records;
    for (int pages = 0; pages < 1000; ++pages) {
        auto page = client.ask(wanted);
        CHECK(page.records.size() <= wanted.limit);
        if (between) between(page);
        for (auto& record : page.records) records.push_back(std::move(record));
        if (page.next.empty()) return records;
        wanted.cursor = page.next;
    }
    FAIL("the walk does not end");
    return {};
}

std::vector<store::RecordId> sorted_ids(const std::vector<store::Record>& records) {
    std::vector<store::RecordId> ids;
    for (const auto& record : records) ids.push_back(record.id);
    std::sort(ids.begin(), ids.end());
    return ids;
}

std::vector<store::RecordId> sorted(std::vector<store::RecordId> ids) {
    std::sort(ids.begin(), ids.end());
    return ids;
}

/// What the ids of one scope begin with, as identify() makes them.
std::vector<std::uint8_t> prefix(int scope) {
    return std::vector<std::uint8_t>(std::tuple_size_v<core::ScopePrefix>, static_cast<std::uint8_t>(scope));
}

store::RecordId id_in(int scope, std::uint32_t number) {
    auto id = id_of(number);
    const auto begin = prefix(scope);
    std::copy(begin.begin(), begin.end(), id.begin());
    return id;
}

/// One record of each state.
struct OneOfEach {
    explicit OneOfEach(StoreUnderTest& sut, Client& client) {
        const auto begin = [&](std::uint32_t number, std::chrono::hours ttl, std::chrono::hours tombstone) {
            auto claim = claim_of(id_of(number));
            claim.ttl = ttl;
            claim.tombstone = tombstone;
            claimed(client.claim(claim));
            return hold_of(claim);
        };
        REQUIRE(changed(client.complete(completion_of(begin(0, 1h, 0h), "expired"))) == WriteResult::applied);
        REQUIRE(changed(client.complete(completion_of(begin(1, 1h, 24h), "buried"))) == WriteResult::applied);
        begin(2, 24h, 0h);  // its lease passes
        sut.advance(2h);
        REQUIRE(changed(client.mark_unknown(begin(3, 24h, 0h), "reset")) == WriteResult::applied);
        REQUIRE(changed(client.complete(completion_of(begin(4, 24h, 0h), "{\"id\":7}"))) == WriteResult::applied);
        auto large = completion_of(begin(5, 24h, 0h), "");
        large.state = State::not_replayable;
        large.response.reset();
        REQUIRE(changed(client.complete(large)) == WriteResult::applied);
        begin(6, 24h, 0h);
    }
};

TEST_CASE("a walk to the end finds each record once", "[R104]") {
    const auto sut = make_store(GENERATE(values(quiet_stores)));
    Client client(sut->database());
    std::vector<store::RecordId> expected;
    for (std::uint32_t number = 0; number < 41; ++number) {
        expected.push_back(id_of(number));
        const auto claim = claim_of(expected.back());
        claimed(client.claim(claim));
        if (number % 3 == 0)
            REQUIRE(changed(client.complete(completion_of(hold_of(claim), "x"))) == WriteResult::applied);
    }
    const auto limit = GENERATE(as<std::size_t>(), 1, 7, 41, 1000);
    ListRecords wanted;
    wanted.limit = limit;
    CHECK(sorted_ids(walk(client, wanted)) == sorted(expected));
}

TEST_CASE("an empty store has one page and nothing on it") {
    const auto sut = make_store(GENERATE(values(quiet_stores)));
    Client client(sut->database());
    CHECK(walk(client, {}).empty());
    ListRecords of_scope;
    of_scope.beginning = prefix(1);
    CHECK(walk(client, of_scope).empty());
}

TEST_CASE("records are listed by what their state means now", "[R66][R105]") {
    const auto sut = make_store(GENERATE(values(quiet_stores)));
    Client client(sut->database());
    const OneOfEach records(*sut, client);
    const std::pair<std::optional<State>, std::vector<std::uint32_t>> cases[] = {
        {std::nullopt, {1, 2, 3, 4, 5, 6}}, {State::in_flight, {6}}, {State::unknown, {2, 3}}, {State::completed, {4}},
        {State::not_replayable, {5}},       {State::tombstone, {1}},
    };
    for (const auto& [state, numbers] : cases) {
        ListRecords wanted;
        if (state) wanted.states = {*state};
        std::vector<store::RecordId> expected;
        for (const auto number : numbers) expected.push_back(id_of(number));
        const auto listed = walk(client, wanted);
        CAPTURE(numbers);
        CHECK(sorted_ids(listed) == sorted(expected));
        for (const auto& record : listed) CHECK((!state || record.state == *state));
    }
}

TEST_CASE("a listed record is as a look-up finds it but for the body of its response") {
    const auto sut = make_store(GENERATE(values(quiet_stores)));
    Client client(sut->database());
    const OneOfEach records(*sut, client);
    for (const auto& listed : walk(client, {})) {
        const auto record = found(client.lookup(listed.id));
        CHECK(listed.route == record.route);
        CHECK(listed.state == record.state);
        CHECK(listed.attempt == record.attempt);
        CHECK(listed.owner == record.owner);
        CHECK(listed.fingerprint == record.fingerprint);
        CHECK(listed.created_ms == record.created_ms);
        CHECK(listed.lease_until_ms == record.lease_until_ms);
        CHECK(listed.expires_ms == record.expires_ms);
        CHECK(listed.completed_ms == record.completed_ms);
        CHECK(listed.reason == record.reason);
        CHECK(listed.now_ms > 0);
        REQUIRE((listed.response != nullptr) == (record.response != nullptr));
        if (!listed.response) continue;
        CHECK(listed.response->status == 201);
        CHECK(listed.response->fields == record.response->fields);
        CHECK(listed.response->body.empty());
        CHECK(listed.response->body_bytes == 8);
    }
}

TEST_CASE("the records of one route are listed without the others") {
    const auto sut = make_store(GENERATE(values(quiet_stores)));
    Client client(sut->database());
    std::vector<store::RecordId> expected;
    for (std::uint32_t number = 0; number < 30; ++number) {
        auto claim = claim_of(id_of(number));
        if (number % 10 == 3) {
            claim.route = "refund";
            expected.push_back(claim.id);
        }
        claimed(client.claim(claim));
    }
    ListRecords wanted;
    wanted.route = "refund";
    wanted.limit = 2;
    CHECK(sorted_ids(walk(client, wanted)) == sorted(expected));
    wanted.states = {State::completed};
    CHECK(walk(client, wanted).empty());
}

TEST_CASE("the records of one scope are listed without the others") {
    const auto sut = make_store(GENERATE(values(quiet_stores)));
    Client client(sut->database());
    std::vector<store::RecordId> expected;
    for (const int scope : {0, 7, 8, 255}) {
        for (std::uint32_t number = 0; number < 12; ++number) {
            claimed(client.claim(claim_of(id_in(scope, number))));
            if (scope == 8) expected.push_back(id_in(scope, number));
        }
    }
    ListRecords wanted;
    wanted.beginning = prefix(8);
    wanted.limit = 5;
    CHECK(sorted_ids(walk(client, wanted)) == sorted(expected));
    for (const int scope : {0, 255}) {
        wanted.beginning = prefix(scope);
        CHECK(walk(client, wanted).size() == 12);
    }
}

TEST_CASE("a walk that takes away what it finds misses nothing") {
    const auto sut = make_store(GENERATE(values(quiet_stores)));
    Client client(sut->database());
    for (std::uint32_t number = 0; number < 35; ++number) {
        const auto claim = claim_of(id_in(9, number));
        claimed(client.claim(claim));
        REQUIRE(changed(client.complete(completion_of(hold_of(claim), "x"))) == WriteResult::applied);
    }
    ListRecords wanted;
    if (GENERATE(true, false)) wanted.beginning = prefix(9);
    wanted.limit = 4;
    walk(client, wanted, [&](const ListRecords::Page& page) {
        for (const auto& record : page.records) CHECK(changed(client.delete_record(record.id)) == WriteResult::applied);
    });
    for (std::uint32_t number = 0; number < 35; ++number) CHECK(is_absent(client.lookup(id_in(9, number))));
}

TEST_CASE("the youngest records come first") {
    const auto sut = make_store(GENERATE(Kind::sqlite, Kind::postgres));
    Client client(sut->database());
    for (std::uint32_t number = 0; number < 50; ++number) claimed(client.claim(claim_of(id_of(number))));
    ListRecords wanted;
    wanted.limit = 10;
    const auto page = client.ask(wanted);
    std::vector<store::RecordId> expected;
    for (std::uint32_t number = 40; number < 50; ++number) expected.push_back(id_of(number));
    CHECK(sorted_ids(page.records) == sorted(expected));
}

}  // namespace
}  // namespace oncegate::test::conformance_listing_test
