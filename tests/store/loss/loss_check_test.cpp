// Tests which missing records count as lost, and how many records a check reads. Deleting a record directly in the
// database stands for a commit that the new server lacks.
#include "store/loss/loss_check.hpp"

#include "support/catch.hpp"
#include "support/store/memory_backend.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::loss_check_test {
namespace {

using namespace std::chrono_literals;

struct Instance {
    explicit Instance(std::size_t capacity = 100) : claims(capacity) {
        client.store = store::make_tracked_store(std::move(client.store), claims);
        probe();
    }

    /// Creates the record `number` one millisecond after the previous one, and returns its token.
    store::FencingToken claim(std::uint32_t number, std::chrono::milliseconds ttl = 24h) {
        database.advance(1ms);
        auto operation = make_claim(make_id(number));
        operation.ttl = ttl;
        auto token = make_token(operation);
        token.created_ms = require_claimed(client.claim(operation)).created_ms;
        return token;
    }
    std::vector<store::FencingToken> claim_keys(std::uint32_t first, std::uint32_t count) {
        std::vector<store::FencingToken> tokens;
        for (auto number = first; number < first + count; ++number) tokens.push_back(claim(number));
        return tokens;
    }
    void lose(const std::vector<store::FencingToken>& tokens) {
        for (const auto& token : tokens) REQUIRE(write_status(other.release(token)) == store::WriteResult::applied);
    }
    void probe(std::chrono::minutes later = {}) { check.after_probe(server, base::SteadyClock::now() + later); }
    void change_server() {
        ++server;
        probe();
    }
    std::optional<store::LostRecords> report() { return run(client.io, check.run(*client.store)); }
    std::size_t reads() const { return database.call_count("lookup"); }

    MemoryDatabase database;
    store::RecentClaims claims;
    store::LossCheck check{claims};
    Client client{database};
    Client other{database};
    std::int64_t server = 1;
};

TEST_CASE("a check reports the number of lost records and the earliest creation time once") {
    Instance instance;
    instance.claim_keys(0, 20);
    const auto before_probe = instance.claim_keys(20, 3);
    instance.probe();
    const auto after_probe = instance.claim_keys(23, 2);
    instance.lose(before_probe);
    instance.lose(after_probe);
    instance.claim_keys(25, 4);  // These reach the new server before the probe does.
    instance.change_server();
    const auto lost = instance.report().value();
    CHECK(lost.count == 5);
    CHECK(lost.earliest_created_ms == before_probe.front().created_ms);
    CHECK_FALSE(lost.is_lower_bound);
    CHECK(instance.reads() == 4 + 5 + 1);
    CHECK_FALSE(instance.report());
    instance.change_server();
    CHECK_FALSE(instance.report());
}

TEST_CASE("nothing is read unless the server has changed") {
    Instance instance;
    instance.lose(instance.claim_keys(0, 3));
    instance.check.after_probe(0, base::SteadyClock::now());
    instance.probe();
    CHECK_FALSE(instance.report());
    CHECK(instance.reads() == 0);
}

TEST_CASE("a restart that loses nothing costs one read, and earlier deletions by others are not reported") {
    Instance instance;
    instance.lose(instance.claim_keys(0, 5));
    instance.claim_keys(5, 20);
    instance.probe();
    instance.change_server();
    CHECK_FALSE(instance.report());
    CHECK(instance.reads() == 1);
}

TEST_CASE("a record is lost even if a retry has created another one for its key") {
    Instance instance;
    instance.claim(0);
    instance.probe();
    instance.lose({instance.claim(1)});
    const auto retry = instance.claim(1);
    if (GENERATE(false, true)) instance.client.release(retry);
    instance.change_server();
    CHECK(instance.report().value().count == 1);
}

TEST_CASE("a record that has expired or that this instance has deleted is not lost") {
    Instance instance;
    instance.lose({instance.claim(0, 1ms)});
    instance.client.release(instance.claim(1));
    auto without_time = instance.claim(2);
    without_time.created_ms = 0;
    instance.client.release(without_time);
    const auto deleted = instance.claim(3);
    instance.client.mark_unknown(deleted, "reset");
    instance.client.delete_record(deleted.id);
    const auto released_during_check = instance.claim(4);
    instance.probe();
    instance.change_server();
    instance.client.release(released_during_check);
    CHECK(instance.database.records() == 0);
    CHECK_FALSE(instance.report());
}

TEST_CASE("the number is a lower bound if the oldest claim in the list is lost") {
    Instance instance(10);
    const auto tokens = instance.claim_keys(0, 15);
    instance.probe();
    instance.lose(tokens);
    instance.change_server();
    instance.claim_keys(15, 10);  // These replace the list, but not the claims of the check.
    const auto lost = instance.report().value();
    CHECK(lost.count == 10);
    CHECK(lost.earliest_created_ms == tokens[5].created_ms);
    CHECK(lost.is_lower_bound);
}

TEST_CASE("a check covers the ten minutes before the last probe of the previous server") {
    const auto [idle, expected] = GENERATE(table<std::chrono::minutes, bool>({{9min, true}, {11min, false}}));
    Instance instance;
    instance.lose({instance.claim(0)});
    instance.probe(idle);
    ++instance.server;
    instance.probe(idle + 1h);
    CHECK(instance.report().has_value() == expected);
}

TEST_CASE("a failed read is repeated, also after another change of the server") {
    Instance instance;
    instance.claim(0);
    instance.probe();
    instance.lose(instance.claim_keys(1, 3));
    instance.change_server();
    instance.database.fail_next(store::not_applied(store::StoreError::Kind::timeout, "timeout"),
                                MemoryDatabase::When::before_applying, "lookup");
    CHECK_FALSE(instance.report());
    if (GENERATE(false, true)) {
        instance.claim(4);
        instance.probe();
        instance.change_server();
    }
    CHECK(instance.report().value().count == 3);
}

}  // namespace
}  // namespace oncegate::test::loss_check_test
