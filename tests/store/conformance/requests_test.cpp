// Requests that are kept beside their records, on every store alike: there from the claim until the outcome is known,
// for one sender at a time, and listed when they were given up.
#include <atomic>
#include <map>
#include <thread>

#include "support/catch.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::conformance_requests_test {
namespace {

using core::State;
using store::DequeueDue;
using store::DropRequest;
using store::FindRequest;
using store::FindScanBound;
using store::ListDeadLetters;
using store::Reschedule;
using store::WriteResult;
using namespace std::chrono_literals;

const DequeueDue all_due{100, 1h};

/// Gives up what is kept for `id`.
void give_up(Client& client, const store::RecordId& id) {
    REQUIRE(client.ask(Reschedule{id, 0, std::nullopt, "connection refused"}) == WriteResult::applied);
}

std::vector<store::RecordId> ids_of(const std::vector<store::DueRequest>& taken) {
    std::vector<store::RecordId> ids;
    for (const auto& due : taken) ids.push_back(due.id);
    return ids;
}

TEST_CASE("a request that was kept with a claim is due after its time and as it was", "[R57][R63]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    std::string bytes;
    for (int value = 0; value < 256; ++value) bytes.push_back(static_cast<char>(value));
    auto claim = claim_of(id_of(1));
    auto request = std::make_shared<store::StoredRequest>();
    request->head = bytes + "head";
    request->body = std::string(GENERATE(as<std::size_t>(), 0, 300, 2'000'000), '\0');
    for (std::size_t i = 0; i < request->body.size(); ++i) request->body[i] = bytes[i * 31 % bytes.size()];
    request->after = 2h;
    request->entity = bytes.substr(0, 32);
    request->sequence = bytes;
    claim.request = request;
    const auto begun = claimed(client.claim(claim));

    CHECK(client.ask(all_due).empty());
    sut->advance(119min);
    CHECK(client.ask(all_due).empty());
    sut->advance(1min);
    const auto taken = client.ask(all_due);

    REQUIRE(taken.size() == 1);
    CHECK(taken[0].id == claim.id);
    CHECK(taken[0].created_ms == begun.created_ms);
    CHECK(taken[0].route == "create-payment");
    CHECK(taken[0].tries == 1);
    CHECK(taken[0].request.head == request->head);
    CHECK(taken[0].request.body == request->body);
    CHECK(taken[0].request.entity == request->entity);
    CHECK(taken[0].request.sequence == request->sequence);
}

TEST_CASE("a claim that was not granted keeps no request", "[R57]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto first = claim_of(id_of(1));
    claimed(client.claim(first));
    const bool is_completed = GENERATE(false, true);
    if (is_completed) REQUIRE(changed(client.complete(completion_of(hold_of(first), "done"))) == WriteResult::applied);
    standing(client.claim(keeping(claim_of(id_of(1)))));
    CHECK_FALSE(client.ask(FindRequest{id_of(1)}));
    sut->advance(2h);
    CHECK(client.ask(all_due).empty());
}

TEST_CASE("a claim that is repeated after an uncertain fault keeps one request", "[R57]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto claim = keeping(claim_of(id_of(1)));
    claimed(client.claim(claim));
    claimed(client.claim(claim));
    sut->advance(1h);
    CHECK(client.ask(all_due).size() == 1);
}

TEST_CASE("whoever takes over finds the first attempt's request", "[R63]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto first = keeping(claim_of(id_of(1)), "the first one's");
    const auto begun = claimed(client.claim(first));
    REQUIRE(changed(client.mark_unknown(hold_of(first), "reset")) == WriteResult::applied);
    auto second = claim_of(id_of(1));
    if (GENERATE(true, false)) second = keeping(second, "the second one's");
    second.take_over_unknown = true;
    REQUIRE(claimed(client.claim(second)).attempt == 2);
    sut->advance(1h);
    const auto taken = client.ask(all_due);
    REQUIRE(taken.size() == 1);
    CHECK(taken[0].request.body == "the first one's");
    CHECK(taken[0].created_ms == begun.created_ms);
}

TEST_CASE("a new life of the key has its own request and nothing of the old one", "[R106]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    auto old = keeping(claim_of(id_of(1)), "old");
    old.ttl = 2h;
    claimed(client.claim(old));
    sut->advance(1h);
    REQUIRE(client.ask(all_due).size() == 1);
    if (GENERATE(true, false)) give_up(client, id_of(1));
    sut->advance(6h);
    const auto begun = claimed(client.claim(keeping(claim_of(id_of(1), "another request"), "new")));

    const auto status = client.ask(FindRequest{id_of(1)});
    REQUIRE(status);
    CHECK(status->created_ms == begun.created_ms);
    CHECK(status->tries == 0);
    CHECK_FALSE(status->dead_lettered);
    CHECK(status->reason.empty());
    sut->advance(1h);
    const auto taken = client.ask(all_due);
    REQUIRE(taken.size() == 1);
    CHECK(taken[0].request.body == "new");
    CHECK(taken[0].tries == 1);
}

TEST_CASE("the request goes when the outcome is known and not before", "[R57][R92]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto claim = keeping(claim_of(id_of(1)));
    claimed(client.claim(claim));
    const auto token = hold_of(claim);
    REQUIRE(changed(client.renew(token, 60s)) == WriteResult::applied);
    CHECK(client.ask(FindRequest{id_of(1)}));
    if (GENERATE(false, true)) REQUIRE(changed(client.mark_unknown(token, "reset")) == WriteResult::applied);
    CHECK(client.ask(FindRequest{id_of(1)}));

    SECTION("completed") { CHECK(changed(client.complete(completion_of(token, "done"))) == WriteResult::applied); }
    SECTION("completed without its response") {
        auto complete = completion_of(token, "");
        complete.state = State::not_replayable;
        complete.response.reset();
        CHECK(changed(client.complete(complete)) == WriteResult::applied);
    }
    SECTION("completed by the upstream") {
        auto complete = completion_of(token, "done");
        complete.by = store::Complete::By::upstream;
        CHECK(changed(client.complete(complete)) == WriteResult::applied);
    }
    SECTION("released") { CHECK(changed(client.release(token)) == WriteResult::applied); }

    CHECK_FALSE(client.ask(FindRequest{id_of(1)}));
    sut->advance(2h);
    CHECK(client.ask(all_due).empty());
}

TEST_CASE("an operator who takes the record away takes its request too") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto claim = keeping(claim_of(id_of(1)));
    claimed(client.claim(claim));
    CHECK(changed(client.delete_record(id_of(1))) == WriteResult::stale);
    CHECK(client.ask(FindRequest{id_of(1)}));
    REQUIRE(changed(client.mark_unknown(hold_of(claim), "reset")) == WriteResult::applied);
    give_up(client, id_of(1));
    CHECK(changed(client.delete_record(id_of(1))) == WriteResult::applied);
    CHECK_FALSE(client.ask(FindRequest{id_of(1)}));
    CHECK(client.ask(ListDeadLetters{}).empty());
}

TEST_CASE("what has been due for the longest time is taken first") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const std::pair<std::uint32_t, std::chrono::hours> kept[] = {{1, 3h}, {2, 1h}, {3, 2h}, {4, 9h}};
    for (const auto& [number, after] : kept) {
        auto claim = keeping(claim_of(id_of(number)));
        auto request = std::make_shared<store::StoredRequest>(*claim.request);
        request->after = after;
        claim.request = request;
        claimed(client.claim(claim));
    }
    sut->advance(4h);
    CHECK(ids_of(client.ask(DequeueDue{2, 1h})) == std::vector{id_of(2), id_of(3)});
    CHECK(ids_of(client.ask(DequeueDue{2, 1h})) == std::vector{id_of(1)});
    CHECK(client.ask(DequeueDue{2, 1h}).empty());
}

TEST_CASE("a request that was taken is not given again before its time") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    Client other(sut->database());
    claimed(client.claim(keeping(claim_of(id_of(1)))));
    sut->advance(1h);
    REQUIRE(client.ask(DequeueDue{8, 2h}).size() == 1);
    sut->advance(119min);
    CHECK(client.ask(all_due).empty());
    CHECK(other.ask(all_due).empty());
    sut->advance(1min);
    const auto again = other.ask(all_due);
    REQUIRE(again.size() == 1);
    CHECK(again[0].tries == 2);
}

TEST_CASE("of many who ask at once each request goes to one", "[R56]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    constexpr std::uint32_t count = 60;
    Client client(sut->database());
    for (std::uint32_t number = 0; number < count; ++number) claimed(client.claim(keeping(claim_of(id_of(number)))));
    sut->advance(1h);
    std::vector<std::vector<store::RecordId>> taken(4);
    std::atomic<int> again = 0;
    {
        std::vector<std::jthread> threads;
        for (auto& mine : taken) {
            threads.emplace_back([&] {
                Client asker(sut->database());
                for (auto due = asker.ask(DequeueDue{3, 1h}); !due.empty(); due = asker.ask(DequeueDue{3, 1h})) {
                    for (const auto& one : due) {
                        mine.push_back(one.id);
                        if (one.tries != 1) ++again;
                    }
                }
            });
        }
    }
    std::map<store::RecordId, int> takers;
    for (const auto& mine : taken)
        for (const auto& id : mine) ++takers[id];
    CHECK(again == 0);
    CHECK(takers.size() == count);
    for (const auto& [id, times] : takers) CHECK(times == 1);
}

TEST_CASE("a request that is postponed is due then and says why") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto begun = claimed(client.claim(keeping(claim_of(id_of(1)))));
    sut->advance(1h);
    REQUIRE(client.ask(all_due).size() == 1);
    const auto life = GENERATE(true, false) ? begun.created_ms : 0;
    CHECK(client.ask(Reschedule{id_of(1), life, 3h, "503 from the upstream"}) == WriteResult::applied);

    const auto status = client.ask(FindRequest{id_of(1)});
    REQUIRE(status);
    CHECK(status->id == id_of(1));
    CHECK(status->created_ms == begun.created_ms);
    CHECK(status->route == "create-payment");
    CHECK(status->tries == 1);
    CHECK_FALSE(status->dead_lettered);
    CHECK(status->due_ms >= begun.created_ms + 4 * 3'600'000);
    CHECK(status->due_ms < begun.created_ms + 4 * 3'600'000 + 60'000);
    CHECK(status->reason == "503 from the upstream");
    sut->advance(179min);
    CHECK(client.ask(all_due).empty());
    sut->advance(1min);
    const auto taken = client.ask(all_due);
    REQUIRE(taken.size() == 1);
    CHECK(taken[0].tries == 2);
}

TEST_CASE("only a request that is there and of that life is postponed") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    claimed(client.claim(claim_of(id_of(1))));
    CHECK(client.ask(Reschedule{id_of(1), 0, 1h, "none kept"}) == WriteResult::stale);
    CHECK(client.ask(Reschedule{id_of(2), 0, 1h, "no record"}) == WriteResult::stale);
    const auto begun = claimed(client.claim(keeping(claim_of(id_of(3)))));
    CHECK(client.ask(Reschedule{id_of(3), begun.created_ms - 1, 1h, "another life"}) == WriteResult::stale);
    CHECK(client.ask(FindRequest{id_of(3)})->reason.empty());
}

TEST_CASE("an attempt that was taken over does not say what becomes of the request", "[R68]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    auto claim = keeping(claim_of(id_of(1)));
    claimed(client.claim(claim));
    REQUIRE(changed(client.mark_unknown(hold_of(claim), "reset")) == WriteResult::applied);
    auto next = claim_of(id_of(1));
    next.take_over_unknown = true;
    REQUIRE(claimed(client.claim(next)).attempt == 2);
    give_up(client, id_of(1));

    Reschedule late{id_of(1), 0, 0ms, "of the first attempt"};
    late.attempt = 1;
    CHECK(client.ask(late) == WriteResult::stale);
    CHECK(client.ask(FindRequest{id_of(1)})->dead_lettered);
    Reschedule onlooker{id_of(1), 0, 0ms, "somebody is at it"};
    onlooker.unless_dead_lettered = true;
    CHECK(client.ask(onlooker) == WriteResult::stale);
    CHECK(client.ask(FindRequest{id_of(1)})->dead_lettered);
    Reschedule own{id_of(1), 0, 0ms, "nothing was done"};
    own.attempt = 2;
    CHECK(client.ask(own) == WriteResult::applied);
    CHECK(client.ask(onlooker) == WriteResult::applied);
    CHECK_FALSE(client.ask(FindRequest{id_of(1)})->dead_lettered);
}

TEST_CASE("what belongs to some routes is passed over, a part at a time") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    for (std::uint32_t number = 0; number < 6; ++number) {
        auto claim = keeping(claim_of(id_of(number)));
        if (number != 4) claim.route = number % 2 == 0 ? "hangs" : "hangs too";
        claimed(client.claim(claim));
        sut->advance(1s);
    }
    CHECK_FALSE(client.ask(FindScanBound{0, 0}));  // nothing is due yet
    sut->advance(1h);
    DequeueDue wanted = all_due;
    wanted.except = {"hangs", "hangs too"};
    const auto third = client.ask(FindScanBound{0, 2});
    REQUIRE(third);
    wanted.until_ms = third;
    CHECK(client.ask(wanted).empty());
    wanted.from_ms = *third;
    wanted.until_ms = client.ask(FindScanBound{*third, 2});
    REQUIRE(wanted.until_ms);
    CHECK(ids_of(client.ask(wanted)) == std::vector{id_of(4)});
    CHECK_FALSE(client.ask(FindScanBound{*wanted.until_ms, 2}));
    wanted = all_due;
    wanted.except = {"hangs"};
    CHECK(ids_of(client.ask(wanted)) == std::vector{id_of(1), id_of(3), id_of(5)});
    CHECK(ids_of(client.ask(all_due)) == std::vector{id_of(0), id_of(2)});
}

TEST_CASE("what was given up is listed and waits until an operator has it sent anew") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto claim = keeping(claim_of(id_of(1)));
    claimed(client.claim(claim));
    sut->advance(1h);
    for (int round = 0; round < 3; ++round) {
        REQUIRE(client.ask(all_due).size() == 1);
        sut->advance(1h);
    }
    give_up(client, id_of(1));
    sut->advance(5h);
    CHECK(client.ask(all_due).empty());
    const auto listed = client.ask(ListDeadLetters{});
    REQUIRE(listed.size() == 1);
    CHECK(listed[0].id == id_of(1));
    CHECK(listed[0].route == "create-payment");
    CHECK(listed[0].tries == 3);
    CHECK(listed[0].dead_lettered);
    CHECK(listed[0].reason == "connection refused");

    CHECK(client.ask(Reschedule{id_of(1), 0, 0ms, "redelivered", Reschedule::RetryCount::reset}) ==
          WriteResult::applied);
    CHECK(client.ask(ListDeadLetters{}).empty());
    const auto taken = client.ask(all_due);
    REQUIRE(taken.size() == 1);
    CHECK(taken[0].tries == 1);
    CHECK(taken[0].request.body == claim.request->body);
}

TEST_CASE("requests that were given up are listed page by page in the order of their ids") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    std::vector<store::RecordId> expected;
    for (std::uint32_t number = 0; number < 12; ++number) {
        claimed(client.claim(keeping(claim_of(id_of(number)))));
        if (number % 3 == 0) continue;
        give_up(client, id_of(number));
        expected.push_back(id_of(number));
    }
    std::sort(expected.begin(), expected.end());
    std::vector<store::RecordId> listed;
    ListDeadLetters page{std::nullopt, 3};
    for (auto part = client.ask(page); !part.empty(); part = client.ask(page)) {
        CHECK(part.size() <= 3);
        for (const auto& status : part) listed.push_back(status.id);
        page.after = listed.back();
    }
    CHECK(listed == expected);
}

TEST_CASE("a request expires when its record does", "[R105][R107]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    auto claim = keeping(claim_of(id_of(1)));
    claim.ttl = 3h;
    claimed(client.claim(claim));
    sut->advance(1h);
    REQUIRE(changed(client.mark_unknown(hold_of(claim), "reset")) == WriteResult::applied);
    const bool is_given_up = GENERATE(true, false);
    if (is_given_up) {
        give_up(client, id_of(1));
        const auto status = client.ask(FindRequest{id_of(1)});
        const auto now_ms = found(client.lookup(id_of(1))).now_ms;
        CHECK(status->due_ms > now_ms + 179 * 60'000);
        CHECK(status->due_ms < now_ms + 181 * 60'000);
    } else {
        REQUIRE(client.ask(Reschedule{id_of(1), 0, 30min, "reset"}) == WriteResult::applied);
    }
    sut->advance(179min);
    CHECK(client.ask(FindRequest{id_of(1)}));
    CHECK(client.ask(ListDeadLetters{}).size() == (is_given_up ? 1 : 0));
    sut->advance(2min);
    CHECK_FALSE(client.ask(FindRequest{id_of(1)}));
    CHECK(client.ask(ListDeadLetters{}).empty());
    CHECK(client.ask(all_due).empty());
    CHECK(client.ask(Reschedule{id_of(1), 0, 0ms, "too late", Reschedule::RetryCount::reset}) == WriteResult::stale);
    CHECK(client.ask(all_due).empty());
}

TEST_CASE("an acknowledged message outlives its ttl until it is delivered or given up", "[R57][R107]") {
    const auto sut = make_store(GENERATE(Kind::memory, Kind::sqlite, Kind::postgres, Kind::turning));
    Client client(sut->database());
    auto claim = keeping(claim_of(id_of(1)));
    claim.ttl = 3h;
    auto message = *claim.request;
    message.acknowledged = true;
    claim.request = std::make_shared<const store::StoredRequest>(std::move(message));
    const auto begun = claimed(client.claim(claim));
    if (GENERATE(true, false)) REQUIRE(changed(client.mark_unknown(hold_of(claim), "reset")) == WriteResult::applied);

    sut->advance(48h);  // nobody was there
    if (GENERATE(true, false)) CHECK(gone_in_the_end(client) == 0);
    CHECK(found(client.lookup(id_of(1))).state == State::unknown);
    CHECK(standing(client.claim(claim_of(id_of(1)))).state == State::unknown);
    const auto taken = client.ask(all_due);
    REQUIRE(taken.size() == 1);
    CHECK(taken[0].created_ms == begun.created_ms);

    auto next = claim_of(id_of(1));
    next.take_over_unknown = true;
    REQUIRE(claimed(client.claim(next)).attempt == 2);
    const bool is_delivered = GENERATE(true, false);
    if (is_delivered) {
        REQUIRE(changed(client.complete(completion_of(hold_of(next, 2), "done"))) == WriteResult::applied);
    } else {
        REQUIRE(changed(client.mark_unknown(hold_of(next, 2), "reset")) == WriteResult::applied);
        give_up(client, id_of(1));
    }
    sut->advance(179min);
    CHECK(found(client.lookup(id_of(1))).state == (is_delivered ? State::completed : State::unknown));
    CHECK(client.ask(ListDeadLetters{}).size() == (is_delivered ? 0 : 1));
    sut->advance(2min);
    CHECK(is_absent(client.lookup(id_of(1))));
}

TEST_CASE("removal takes requests that have expired and leaves the others", "[R107]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    for (std::uint32_t number = 0; number < 4; ++number) {
        auto claim = keeping(claim_of(id_of(number)));
        claim.ttl = number % 2 == 0 ? 2h : 24h;
        claimed(client.claim(claim));
    }
    sut->advance(5h);
    gone_in_the_end(client);
    sut->advance(-5h);  // what is there would count again
    for (std::uint32_t number = 0; number < 4; ++number)
        CHECK(client.ask(FindRequest{id_of(number)}).has_value() == (number % 2 != 0));
}

TEST_CASE("however long an attempt was at it its request is there when the outcome is unknown", "[R63][R107]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    auto claim = keeping(claim_of(id_of(1)));
    claim.ttl = 2h;
    claimed(client.claim(claim));
    REQUIRE(changed(client.renew(hold_of(claim), 5h)) == WriteResult::applied);
    sut->advance(4h);
    if (GENERATE(true, false)) gone_in_the_end(client);
    REQUIRE(changed(client.mark_unknown(hold_of(claim), "reset")) == WriteResult::applied);
    CHECK(client.ask(all_due).size() == 1);
}

TEST_CASE("a request that is sent again and again lives no longer than its record", "[R107]") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    auto claim = keeping(claim_of(id_of(1)));
    claim.ttl = 3h;
    claimed(client.claim(claim));
    for (std::uint32_t attempt = 1; attempt < 6; ++attempt) {
        REQUIRE(changed(client.mark_unknown(hold_of(claim, attempt), "reset")) == WriteResult::applied);
        sut->advance(2h);
        REQUIRE(client.ask(all_due).size() == 1);
        claim.owner = new_owner();
        claim.take_over_unknown = true;
        REQUIRE(claimed(client.claim(claim)).attempt == attempt + 1);
    }
    REQUIRE(changed(client.mark_unknown(hold_of(claim, 6), "reset")) == WriteResult::applied);
    give_up(client, id_of(1));
    sut->advance(181min);
    CHECK(is_absent(client.lookup(id_of(1))));
    CHECK(client.ask(ListDeadLetters{}).empty());
}

TEST_CASE("a request that is not needed any more is dropped") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const auto begun = claimed(client.claim(keeping(claim_of(id_of(1)))));
    CHECK(client.ask(DropRequest{id_of(1), begun.created_ms - 1}) == WriteResult::applied);  // another life's
    CHECK(client.ask(FindRequest{id_of(1)}));
    CHECK(client.ask(DropRequest{id_of(1), begun.created_ms}) == WriteResult::applied);
    CHECK_FALSE(client.ask(FindRequest{id_of(1)}));
    CHECK(client.ask(DropRequest{id_of(1), begun.created_ms}) == WriteResult::applied);
    sut->advance(2h);
    CHECK(client.ask(all_due).empty());
    CHECK(found(client.lookup(id_of(1))).state == State::unknown);
}

}  // namespace
}  // namespace oncegate::test::conformance_requests_test
