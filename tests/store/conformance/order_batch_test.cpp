// Checks on every store that order commands keep their results when they share a batch, and that a dequeue can skip
// entities.
#include <boost/asio/co_spawn.hpp>

#include "support/catch.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::conformance_order_batch_test {
namespace {

using store::AdvanceSequence;
using store::LockEntity;
using Status = LockEntity::Status;
using namespace std::chrono_literals;

/// Queues all commands before any of them runs, and returns their outputs.
template <class Command>
std::vector<typename Command::Output> run_together(Client& client, const std::vector<Command>& commands) {
    std::vector<std::optional<store::StoreResult<typename Command::Output>>> results(commands.size());
    for (std::size_t i = 0; i < commands.size(); ++i) {
        boost::asio::co_spawn(client.io, client.store->execute(commands[i]),
                              [&results, i](const std::exception_ptr&, auto result) { results[i] = result; });
    }
    client.io.restart();
    while (std::ranges::any_of(results, [](const auto& each) { return !each; })) client.io.run_one();
    std::vector<typename Command::Output> outputs;
    for (const auto& result : results) outputs.push_back(result->value());
    return outputs;
}

store::RecordId entity(std::uint32_t number) { return make_id(1'000'000 + number); }

std::string entity_bytes(std::uint32_t number) {
    const auto id = entity(number);
    return {id.begin(), id.end()};
}

/// Queues the request `number` for an entity, or for none.
void queue(Client& client, std::uint32_t number, std::string target) {
    auto claim = make_claim(make_id(number));
    auto request = std::make_shared<store::StoredRequest>();
    request->entity = std::move(target);
    request->sequence = "5";
    claim.request = request;
    require_claimed(client.claim(claim));
}

TEST_CASE("each lock in a batch has its own result, and only one record acquires an entity") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    for (std::uint32_t number = 0; number < 8; ++number) require_claimed(client.claim(make_claim(make_id(number))));
    for (const std::uint32_t held : {0U, 1U})
        REQUIRE(client.execute(LockEntity{entity(held), "5", make_id(held)}) == Status::acquired);
    client.execute(AdvanceSequence{entity(2), "6"});
    const std::vector<LockEntity> commands{{entity(3), "5", make_id(2)}, {entity(0), "5", make_id(3)},
                                           {entity(1), "5", make_id(4)}, {entity(2), "5", make_id(5)},
                                           {entity(3), "5", make_id(6)}, {entity(0), "5", make_id(0)}};
    CHECK(run_together(client, commands) == std::vector{Status::acquired, Status::busy, Status::busy,
                                                        Status::superseded, Status::busy, Status::acquired});
}

TEST_CASE("each new sequence value in a batch keeps its condition") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    std::vector<AdvanceSequence> commands;
    for (std::uint32_t number = 0; number < 10; ++number) {
        client.execute(AdvanceSequence{entity(number), std::to_string(number)});
        commands.push_back({entity(number), "4"});
    }
    const auto outputs = run_together(client, commands);
    for (std::uint32_t number = 0; number < 10; ++number) {
        CHECK(outputs[number].previous == std::to_string(number));
        CHECK((outputs[number].version != 0) == (number <= 4));
    }
}

TEST_CASE("searches for earlier requests in a batch and dequeues distinguish entities") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    for (std::uint32_t number = 0; number < 4; ++number) {
        queue(client, number, number == 0 ? "" : entity_bytes(number));
        sut->advance(1h);
    }
    std::vector<store::FindAdjacentRequests> commands;
    for (const std::uint32_t number : {3U, 9U, 1U}) commands.push_back({entity(number), "5"});
    const auto found = run_together(client, commands);
    CHECK(found[0].at(0).id == make_id(3));
    CHECK(found[1].empty());
    CHECK(found[2].at(0).id == make_id(1));

    const auto dequeue = [&](std::vector<std::string> excluded) {
        std::vector<store::RecordId> ids;
        for (const auto& due : client.execute(store::DequeueDue{8, 24h, {}, std::move(excluded)}))
            ids.push_back(due.id);
        return ids;
    };
    CHECK_THAT(dequeue({entity_bytes(1), entity_bytes(3)}),
               Catch::Matchers::UnorderedEquals(std::vector{make_id(0), make_id(2)}));
    CHECK_THAT(dequeue({}), Catch::Matchers::UnorderedEquals(std::vector{make_id(1), make_id(3)}));
}

}  // namespace
}  // namespace oncegate::test::conformance_order_batch_test
