// Checks that every store keeps causes and operation IDs.

#include "support/catch.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::conformance_cause_test {
namespace {

using core::Cause;
using store::WriteResult;

const std::vector<Cause> causes = {
    {Cause::Kind::status, 504}, {Cause::Kind::grpc_status, -1}, {Cause::Kind::probe_failed, 0, "it's {a, b}"}};

TEST_CASE("a record keeps its cause and its operation ID, whether its calls run alone or in a batch") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    const bool is_batched = GENERATE(false, true);
    std::vector<store::TryClaim> claims;
    // The IDs share a Citus partition, so that one statement writes all records.
    for (auto id = make_id(0); claims.size() < causes.size(); ++id.front()) claims.push_back(make_claim(id));
    claims[0].fingerprint.operation = core::OperationId{};
    claims[2].fingerprint.operation.emplace().fill(0xFE);

    // Runs the call `make(index)` for each record, and returns the outputs.
    const auto execute_all = [&](const auto& make) {
        using Output = typename decltype(make(0U))::Output;
        std::vector<Output> outputs(claims.size());
        std::size_t finished = 0;
        for (std::size_t index = 0; index < claims.size(); ++index) {
            boost::asio::co_spawn(client.io, client.store->execute(make(index)),
                                  [&, index](const std::exception_ptr&, store::StoreResult<Output> result) {
                                      ++finished;
                                      if (result) outputs[index] = *result;
                                      CHECK(result.has_value());
                                  });
            if (is_batched && index + 1 < claims.size()) continue;
            client.io.restart();
            // NOLINTNEXTLINE(bugprone-infinite-loop): run_one() calls the handler that increments `finished`.
            while (finished <= index) client.io.run_one();
        }
        return outputs;
    };
    const auto check_records = [&](const std::vector<Cause>& expected) {
        const auto records = execute_all([&](std::size_t index) { return store::Lookup{claims[index].id}; });
        for (std::size_t index = 0; index < claims.size(); ++index) {
            CAPTURE(is_batched, index);
            CHECK(records[index].value().cause == expected[index]);
            CHECK(records[index].value().fingerprint == claims[index].fingerprint);
        }
    };

    execute_all([&](std::size_t index) { return claims[index]; });
    CHECK((client.observer.largest_batch > 1) == is_batched);
    check_records(std::vector<Cause>(claims.size()));

    execute_all([&](std::size_t index) { return store::MarkUnknown{make_token(claims[index]), causes[index]}; });
    check_records(causes);

    const std::vector<Cause> final_causes = {{Cause::Kind::resolved, 0, "a"}, {Cause::Kind::resolved, 0, "b"}, {}};
    execute_all([&](std::size_t index) {
        auto completion = make_completion(make_token(claims[index]), "paid");
        completion.cause = final_causes[index];
        return completion;
    });
    check_records(final_causes);
}

TEST_CASE("a stored request keeps the cause of its last rescheduling") {
    const auto sut = make_store(GENERATE(values(every_store)));
    Client client(sut->database());
    require_claimed(client.claim(with_request(make_claim(make_id(1)))));
    for (const auto& cause : causes) {
        REQUIRE(client.execute(store::Reschedule{make_id(1), {}, {std::nullopt, cause}}) == WriteResult::applied);
        CHECK(client.execute(store::FindRequest{make_id(1)}).value().cause == cause);
    }
}

}  // namespace
}  // namespace oncegate::test::conformance_cause_test
