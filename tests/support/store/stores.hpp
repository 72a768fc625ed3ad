#pragma once
// The stores that the conformance suite holds to one meaning, each with a clock that the test can move.

#include <array>
#include <boost/asio/io_context.hpp>
#include <memory>
#include <mutex>
#include <stdexcept>
#include <string>

#include "store/batcher.hpp"
#include "support/run.hpp"

namespace oncegate::test {

/// One empty store of some kind.
class StoreUnderTest {
 public:
    virtual ~StoreUnderTest() = default;
    /// The database; further calls of open() give the same store as another process would see it.
    virtual store::Database& database() = 0;
    virtual std::unique_ptr<store::Database> open() = 0;
    /// Moves the store's clock.
    virtual void advance(store::milliseconds by) = 0;
    /// Suspends background partition rotation, if the store has any, while the caller holds the lock. Rotation deletes
    /// expired records, so a test that needs an expired record to remain must suspend it.
    [[nodiscard]] virtual std::unique_lock<std::mutex> pause_rotation() { return {}; }
    /// What another process opens with open_database(); empty when there is no such way.
    virtual std::string url() const = 0;
    virtual std::string schema() const { return "oncegate"; }
    /// How many pieces of bodies lie in the store, whoever wrote them.
    virtual std::size_t chunks() = 0;
};

enum class Kind {
    memory,
    sqlite,
    postgres,
    turning,      ///< Postgres whose generations turn, and are carried and emptied, all the time
    distributed,  ///< Postgres with the tables of deploy/distributed: one slot
};

/// One meaning for all of them.
inline const auto every_store = {Kind::memory, Kind::sqlite, Kind::postgres, Kind::turning, Kind::distributed};

/// Those that remove expired records one by one; the others do it by generations (tests/store/partitions_*).
inline const auto removing_singly = {Kind::memory, Kind::sqlite, Kind::distributed};

std::unique_ptr<StoreUnderTest> make_store(Kind kind);

class IgnoringObserver final : public store::StoreObserver {
 public:
    void operation_done(std::string_view, std::chrono::nanoseconds) override {}
    void operation_waited(std::chrono::nanoseconds) override {}
    void batch_done(std::size_t operations, const store::BackendWork& done) override {
        largest_batch = std::max(largest_batch, operations);
        work.statements += done.statements;
        work.round_trips += done.round_trips;
    }
    void on_error(const store::StoreError&) override { ++faults; }

    std::size_t largest_batch = 0;
    store::BackendWork work;
    std::size_t faults = 0;
};

/// A store as one io_context of the program has it, with every operation as a plain call.
class Client {
 public:
    explicit Client(store::Database& database, store::BatcherLimits limits = patient());
    /// What a test about something else than time allows a busy machine.
    static store::BatcherLimits patient();
    ~Client();

    store::StoreResult<store::ClaimOutcome> claim(store::Claim operation) {
        return run(io, store->claim(std::move(operation)));
    }
    store::StoreResult<store::WriteResult> complete(store::Complete operation) {
        return run(io, store->complete(std::move(operation)));
    }
    store::StoreResult<store::WriteResult> release(const store::FencingToken& token) {
        return run(io, store->release(store::Release{token}));
    }
    store::StoreResult<store::WriteResult> mark_unknown(const store::FencingToken& token, std::string reason) {
        return run(io, store->mark_unknown(store::MarkUnknown{token, std::move(reason)}));
    }
    store::StoreResult<store::WriteResult> renew(const store::FencingToken& token, store::milliseconds lease) {
        return run(io, store->renew(store::Renew{token, lease}));
    }
    store::StoreResult<store::WriteResult> put_chunk(const store::FencingToken& token, std::uint32_t index,
                                                     std::string bytes) {
        return run(io, store->put_chunk(store::PutChunk{token, index, std::move(bytes)}));
    }
    store::StoreResult<std::optional<store::Record>> lookup(const store::RecordId& id) {
        return run(io, store->lookup(store::Lookup{id}));
    }
    /// A piece of the body that `record` says it has.
    store::StoreResult<std::optional<std::string>> get_chunk(const store::Record& record, std::uint32_t index) {
        return run(io, store->get_chunk(store::GetChunk{record.id, record.attempt, index, record.created_ms}));
    }
    store::StoreResult<store::WriteResult> delete_record(const store::RecordId& id) {
        return run(io, store->delete_record(store::Delete{id, "the operator says so"}));
    }
    store::StoreResult<store::Invalidations> invalidations() { return run(io, store->invalidations()); }
    store::StoreResult<store::Reaped> reap(std::size_t limit) { return run(io, store->reap(limit)); }
    /// What the command answers; a fault is thrown.
    template <class CommandType>
    typename CommandType::Output ask(CommandType command) {
        auto answer = run(io, store->execute(std::move(command)));
        if (!answer) throw std::runtime_error("fault: " + answer.error().detail);
        return std::move(*answer);
    }

    boost::asio::io_context io;
    IgnoringObserver observer;
    std::unique_ptr<store::Store> store;
};

/// An id whose bytes all depend on `number`.
store::RecordId id_of(std::uint32_t number);
/// A token that no other call returns.
store::OwnerToken new_owner();
core::Fingerprint fingerprint_of(std::string_view request);
/// A claim of `id` with a fresh owner, a lease of a minute and a ttl of a day.
store::Claim claim_of(const store::RecordId& id, std::string_view request = "POST /v1/payments");
/// The claim with a request that is kept beside it, and is due after an hour.
store::Claim keeping(store::Claim claim, std::string body = "{\"amount\":5}");
/// What the claimant holds when it was granted `attempt`.
store::FencingToken hold_of(const store::Claim& claim, std::uint32_t attempt = 1);
std::shared_ptr<const core::StoredResponse> response_of(std::string body);
store::Complete completion_of(const store::FencingToken& token, std::string body);

/// The claim, or a failed test.
store::Claimed claimed(const store::StoreResult<store::ClaimOutcome>& outcome);
/// The record that stood in the way, or a failed test.
store::Record standing(const store::StoreResult<store::ClaimOutcome>& outcome);
/// The change, or a failed test.
store::WriteResult changed(const store::StoreResult<store::WriteResult>& outcome);
/// The record, or a failed test.
store::Record found(const store::StoreResult<std::optional<store::Record>>& outcome);
/// Whether the look-up found nothing; a fault is a failed test.
bool is_absent(const store::StoreResult<std::optional<store::Record>>& outcome);
/// The piece of a body, if it is there; a fault is a failed test.
std::optional<std::string> piece(const store::StoreResult<std::optional<std::string>>& outcome);
/// How many records a step of removal took; a fault is a failed test.
std::size_t gone(const store::StoreResult<store::Reaped>& outcome);
/// Steps of removal until nothing is left to remove; how many records went.
std::size_t gone_in_the_end(Client& client);

/// Returns the error message, or an empty string on success.
inline std::string message_of(const Result<void, Error>& result) { return result ? "" : result.error().message; }

}  // namespace oncegate::test
