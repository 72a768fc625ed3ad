#include "support/store/stores.hpp"

#include <atomic>
#include <cstdlib>
#include <random>
#include <stdexcept>

#include "store/citus/router.hpp"
#include "store/record_codec.hpp"
#include "store/sqlite/connection.hpp"
#include "store/sqlite/database.hpp"
#include "support/catch.hpp"
#include "support/store/postgres_store.hpp"
#include "support/temporary_directory.hpp"

namespace oncegate::test {
namespace {

class SqliteStoreUnderTest final : public StoreUnderTest {
 public:
    SqliteStoreUnderTest() {
        database_ = open();
        if (const auto error = test::error_message(database_->migrate()); !error.empty())
            throw std::runtime_error(error);
    }

    store::Database& database() override { return *database_; }
    std::unique_ptr<store::Database> open() override {
        return store::open_sqlite_database(path(), store::milliseconds(2000), [this] { return now_ms_.load(); });
    }
    void advance(store::milliseconds duration) override { now_ms_ += duration.count(); }
    std::string url() const override { return "sqlite:" + path(); }
    std::size_t chunks() override;

 private:
    std::string path() const { return folder_.path() / "store.db"; }

    TemporaryDirectory folder_;
    /// Only advance() changes the time, so that no test can depend on how long an operation takes.
    std::atomic<std::int64_t> now_ms_ = base::unix_time_ms();
    std::unique_ptr<store::Database> database_;
};

std::size_t SqliteStoreUnderTest::chunks() {
    auto connection = store::SqliteConnection::open(path(), store::milliseconds(2000));
    auto statement = connection->prepare("SELECT count(*) FROM chunks");
    statement->step();
    return static_cast<std::size_t>(statement->integer(0));
}

}  // namespace

std::unique_ptr<StoreUnderTest> make_store(Kind kind) {
    switch (kind) {
        case Kind::sqlite: return std::make_unique<SqliteStoreUnderTest>();
        case Kind::postgres: return make_postgres_store();
    }
    throw std::logic_error("unknown store kind");
}

store::BatcherLimits Client::relaxed_limits() {
    store::BatcherLimits limits;
    limits.operation_timeout = store::milliseconds(20'000);
    return limits;
}

Client::Client(store::Database& database, store::BatcherLimits limits) {
    store = store::make_routed_store(io.get_executor(), database, limits, observer);
    // On Citus, the first probe enables direct connections to the workers.
    if (database.placement()) run(io, store->execute(store::Probe()));
}

Client::~Client() { store.reset(); }

store::RecordId make_id(std::uint32_t number) {
    base::Sha256 hash;
    hash.update("record " + std::to_string(number));
    return store::RecordId(hash.finish());
}

store::OwnerToken new_owner() {
    static std::atomic<std::uint64_t> counter = 0;
    thread_local std::random_device random;
    store::OwnerToken owner{};
    std::uint64_t words[2] = {(std::uint64_t{random()} << 32) | random(), ++counter};
    std::memcpy(owner.data(), words, sizeof words);
    return owner;
}

core::Fingerprint make_fingerprint(std::string_view request) {
    base::Sha256 hash;
    hash.update(request);
    core::Fingerprint fingerprint;
    fingerprint.spec = "2 bytes method path query header:content-type body";
    fingerprint.digest = hash.finish();
    fingerprint.parts = {1, 2, request.size()};
    return fingerprint;
}

store::TryClaim make_claim(const store::RecordId& id, std::string_view request) {
    store::TryClaim claim;
    claim.id = id;
    claim.owner = new_owner();
    claim.route = "create-payment";
    claim.fingerprint = make_fingerprint(request);
    return claim;
}

store::TryClaim with_request(store::TryClaim claim, std::string body) {
    http::RequestHead head;
    head.method = "POST";
    head.target = "/v1/payments";
    head.fields.add("Content-Type", "application/json");
    auto request = std::make_shared<store::StoredRequest>();
    request->head = store::encode_request_head(head);
    request->body = std::move(body);
    request->after = std::chrono::hours(1);
    claim.request = std::move(request);
    return claim;
}

store::FencingToken make_token(const store::TryClaim& claim, std::uint32_t attempt) {
    store::FencingToken token;
    token.id = claim.id;
    token.owner = claim.owner;
    token.attempt = attempt;
    token.stores_request = claim.request != nullptr;
    return token;
}

std::shared_ptr<const core::StoredResponse> make_response(std::string body) {
    auto response = std::make_shared<core::StoredResponse>();
    response->status = 201;
    response->reason = "Created";
    response->fields.add("Content-Type", "application/json");
    response->fields.add("Set-Cookie", "a=1");
    response->fields.add("set-cookie", "b=2");
    response->body_bytes = body.size();
    response->body = std::move(body);
    return response;
}

store::Complete make_completion(const store::FencingToken& token, std::string body) {
    store::Complete complete;
    complete.token = token;
    complete.response = make_response(std::move(body));
    return complete;
}

store::Claimed require_claimed(const store::StoreResult<store::ClaimOutcome>& outcome) {
    if (!outcome) FAIL("store error: " << outcome.error().detail);
    REQUIRE(std::holds_alternative<store::Claimed>(*outcome));
    return std::get<store::Claimed>(*outcome);
}

store::Record require_existing(const store::StoreResult<store::ClaimOutcome>& outcome) {
    if (!outcome) FAIL("store error: " << outcome.error().detail);
    REQUIRE(std::holds_alternative<store::Record>(*outcome));
    return std::get<store::Record>(*outcome);
}

store::WriteResult write_status(const store::StoreResult<store::WriteResult>& outcome) {
    if (!outcome) FAIL("store error: " << outcome.error().detail);
    return *outcome;
}

store::Record require_record(const store::StoreResult<std::optional<store::Record>>& outcome) {
    if (!outcome) FAIL("store error: " << outcome.error().detail);
    REQUIRE(outcome->has_value());
    return **outcome;
}

bool is_absent(const store::StoreResult<std::optional<store::Record>>& outcome) {
    if (!outcome) FAIL("store error: " << outcome.error().detail);
    return !outcome->has_value();
}

std::optional<std::string> chunk_data(const store::StoreResult<std::optional<std::string>>& outcome) {
    if (!outcome) FAIL("store error: " << outcome.error().detail);
    return *outcome;
}

std::size_t reaped_count(const store::StoreResult<store::Reaped>& outcome) {
    if (!outcome) FAIL("store error: " << outcome.error().detail);
    return outcome->records;
}

std::size_t reap_all(Client& client) {
    std::size_t records = 0;
    for (bool more = true; more;) {
        const auto step = client.reap(100);
        records += reaped_count(step);
        more = step->more;
    }
    return records;
}

}  // namespace oncegate::test
