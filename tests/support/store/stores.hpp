#pragma once
// Fixtures and helpers that run the same test against every store backend. Each store has an adjustable clock.

#include <array>
#include <boost/asio/io_context.hpp>
#include <map>
#include <memory>
#include <stdexcept>
#include <string>

#include "store/batcher.hpp"
#include "support/run.hpp"

namespace oncegate::test {

/// A store that is initially empty.
class StoreUnderTest {
 public:
    virtual ~StoreUnderTest() = default;
    virtual store::Database& database() = 0;
    /// Opens the same store again, as another process would.
    virtual std::unique_ptr<store::Database> open() = 0;
    /// Advances the store's clock.
    virtual void advance(store::milliseconds duration) = 0;
    /// Returns the URL for open_database().
    virtual std::string url() const = 0;
    virtual std::string schema() const { return "oncegate"; }
    /// Returns the number of body chunks from all attempts.
    virtual std::size_t chunks() = 0;
};

enum class Kind { sqlite, postgres };

inline const auto every_store = {Kind::sqlite, Kind::postgres};

std::unique_ptr<StoreUnderTest> make_store(Kind kind);

/// Returns a cause that consists only of free text.
inline core::Cause make_cause(std::string note) { return {core::Cause::Kind::other, 0, std::move(note)}; }

class CountingObserver final : public store::StoreObserver {
 public:
    void operation_done(std::string_view operation, std::chrono::nanoseconds) override { ++done[operation]; }
    void operation_waited(std::chrono::nanoseconds) override { ++started; }
    void batch_done(std::size_t operations, const store::BackendWork& batch_work) override {
        largest_batch = std::max(largest_batch, operations);
        work.statements += batch_work.statements;
        work.round_trips += batch_work.round_trips;
    }
    void on_error(const store::StoreError&) override { ++errors; }

    std::map<std::string_view, std::size_t> done;  ///< by operation or command name
    std::size_t started = 0;
    std::size_t largest_batch = 0;
    store::BackendWork work;
    std::size_t errors = 0;
};

/// A Store with its own io_context and a blocking wrapper for each operation.
class Client {
 public:
    explicit Client(store::Database& database, store::BatcherLimits limits = relaxed_limits());
    /// Returns limits with a long timeout, so that tests do not fail on a busy machine.
    static store::BatcherLimits relaxed_limits();
    ~Client();

    store::StoreResult<store::ClaimOutcome> claim(store::TryClaim operation) {
        return run(io, store->execute(std::move(operation)));
    }
    store::StoreResult<store::WriteResult> complete(store::Complete operation) {
        return run(io, store->execute(std::move(operation)));
    }
    store::StoreResult<store::WriteResult> release(const store::FencingToken& token) {
        return run(io, store->execute(store::Release{token}));
    }
    store::StoreResult<store::WriteResult> mark_unknown(const store::FencingToken& token, std::string note) {
        return run(io, store->execute(store::MarkUnknown{token, make_cause(std::move(note))}));
    }
    store::StoreResult<store::WriteResult> renew(const store::FencingToken& token, store::milliseconds lease) {
        return run(io, store->execute(store::Renew{token, lease}));
    }
    store::StoreResult<store::WriteResult> put_chunk(const store::FencingToken& token, std::uint32_t index,
                                                     std::string bytes) {
        return run(io, store->execute(store::PutChunk{token, index, std::move(bytes)}));
    }
    store::StoreResult<std::optional<store::Record>> lookup(const store::RecordId& id) {
        return run(io, store->execute(store::Lookup{id}));
    }
    /// Reads one chunk of the record's response body.
    store::StoreResult<std::optional<std::string>> get_chunk(const store::Record& record, std::uint32_t index) {
        return run(io, store->execute(store::GetChunk{record.id, record.attempt, index, record.created_ms}));
    }
    store::StoreResult<store::WriteResult> delete_record(const store::RecordId& id) {
        return run(io, store->execute(store::Delete{id}));
    }
    store::StoreResult<store::Reaped> reap(std::size_t limit, store::milliseconds grace = {}) {
        return run(io, store->execute(store::Reap{limit, grace}));
    }
    store::StoreResult<store::Probe::Output> probe() { return run(io, store->execute(store::Probe{})); }
    /// Runs a command and returns its output. Throws on a store error.
    template <class CommandType>
    typename CommandType::Output execute(CommandType command) {
        auto result = run(io, store->execute(std::move(command)));
        if (!result) throw std::runtime_error("store error: " + result.error().detail);
        return std::move(*result);
    }

    boost::asio::io_context io;
    CountingObserver observer;
    std::unique_ptr<store::Store> store;
};

/// Returns a record ID that is a hash of `number`.
store::RecordId make_id(std::uint32_t number);
/// Returns a unique owner token.
store::OwnerToken new_owner();
core::Fingerprint make_fingerprint(std::string_view request);
/// Returns a claim with a new owner, a lease of one minute and a TTL of one day.
store::TryClaim make_claim(const store::RecordId& id, std::string_view request = "POST /v1/payments");
/// Returns `claim` with a stored request that becomes due after one hour.
store::TryClaim with_request(store::TryClaim claim, std::string body = "{\"amount\":5}");
/// Returns the fencing token for a claim that succeeded as attempt number `attempt`.
store::FencingToken make_token(const store::TryClaim& claim, std::uint32_t attempt = 1);
std::shared_ptr<const core::StoredResponse> make_response(std::string body);
store::Complete make_completion(const store::FencingToken& token, std::string body);

// The following functions unwrap a result and fail the test on a store error.

/// Requires that the claim succeeded.
store::Claimed require_claimed(const store::StoreResult<store::ClaimOutcome>& outcome);
/// Requires that the claim found an existing record, and returns that record.
store::Record require_existing(const store::StoreResult<store::ClaimOutcome>& outcome);
store::WriteResult write_status(const store::StoreResult<store::WriteResult>& outcome);
/// Requires that the lookup found a record, and returns that record.
store::Record require_record(const store::StoreResult<std::optional<store::Record>>& outcome);
/// Returns whether the lookup found no record.
bool is_absent(const store::StoreResult<std::optional<store::Record>>& outcome);
/// Returns the chunk, or nullopt if it does not exist.
std::optional<std::string> chunk_data(const store::StoreResult<std::optional<std::string>>& outcome);
/// Returns the number of records that one reap step removed.
std::size_t reaped_count(const store::StoreResult<store::Reaped>& outcome);
/// Reaps until no work remains and returns the total number of records removed.
std::size_t reap_all(Client& client);

/// Returns the error message, or an empty string on success.
inline std::string error_message(const Result<void, Error>& result) { return result ? "" : result.error().message; }

}  // namespace oncegate::test
