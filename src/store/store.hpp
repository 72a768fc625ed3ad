#pragma once
// The store as the proxy uses it. One object per io_context; every call from that context's thread, and the result is
// delivered there. An operation that ends in a StoreFault with Certainty::uncertain may have been applied: after such a
// claim the caller must not forward. Conformance suite: tests/store.

#include <boost/asio/awaitable.hpp>
#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>

#include "core/result.hpp"
#include "store/errand.hpp"
#include "store/operation.hpp"

namespace oncegate::store {

template <class T>
using Outcome = boost::system::result<T, StoreFault>;

/// How many records there are, by what judge() says of them. One whose kept request is still to be sent counts as in
/// flight. Those whose outcome is open are counted, for a single one can matter; the others are estimates.
struct Census {
    std::uint64_t in_flight = 0;
    std::uint64_t unknown = 0;
    std::uint64_t completed = 0;
    std::uint64_t not_replayable = 0;
    std::uint64_t tombstones = 0;
};

/// What one step of removal did.
struct Reaped {
    std::size_t records = 0;       ///< that went; a completed record that became a tombstone counts
    bool more = false;             ///< something that may go was left for the next step
    std::optional<Census> census;  ///< when the step came to know it
};

class Store {
 public:
    virtual ~Store() = default;

    /// Durable before it returns (synchronous commit): a crash at any later point finds the claim (R57).
    virtual boost::asio::awaitable<Outcome<ClaimOutcome>> claim(Claim operation) = 0;
    virtual boost::asio::awaitable<Outcome<Change>> complete(Complete operation) = 0;
    virtual boost::asio::awaitable<Outcome<Change>> release(Release operation) = 0;
    virtual boost::asio::awaitable<Outcome<Change>> mark_unknown(MarkUnknown operation) = 0;
    virtual boost::asio::awaitable<Outcome<Change>> renew(Renew operation) = 0;
    virtual boost::asio::awaitable<Outcome<Change>> put_chunk(PutChunk operation) = 0;
    virtual boost::asio::awaitable<Outcome<std::optional<Record>>> lookup(Lookup operation) = 0;
    virtual boost::asio::awaitable<Outcome<std::optional<std::string>>> get_chunk(GetChunk operation) = 0;
    virtual boost::asio::awaitable<Outcome<Change>> withdraw(Withdraw operation) = 0;

    /// A finished record of this id that is known without asking, exactly as a claim would have met it; null: ask. May
    /// be answered from for as long as store.cache.max_age allows (ResponseCache).
    virtual std::shared_ptr<const Record> peek(const RecordId&) { return nullptr; }

    /// Does one errand (errand.hpp) in its turn between batches. Its fault says nothing about other operations and
    /// leaves reachable() as it is. ask() is the way to call it.
    virtual boost::asio::awaitable<Outcome<ErrandAnswer>> run(Errand errand) = 0;

    /// An errand with the answer that is its own: `co_await store.ask(TakeDue{})`.
    template <class OneErrand>
    boost::asio::awaitable<Outcome<typename OneErrand::Answer>> ask(OneErrand errand) {
        auto answer = co_await run(Errand(std::move(errand)));
        if (answer.has_error()) co_return std::move(answer).error();
        auto* ours = std::get_if<typename OneErrand::Answer>(&*answer);
        if (ours != nullptr) co_return std::move(*ours);
        co_return StoreFault{StoreFault::Kind::refused, StoreFault::Certainty::uncertain,
                             "the store answered another question"};
    }

    /// What was withdrawn lately (Backend::withdrawn). Waits its turn between batches; its fault says nothing about
    /// other operations and leaves reachable() as it is.
    virtual boost::asio::awaitable<Outcome<Withdrawals>> withdrawn() = 0;

    /// One bounded step of removing what is past its expiry (Backend::reap says what may go, and how much at once).
    /// Waits its turn between batches; call again at once while it says that there is more. A step may remove pieces of
    /// bodies alone, and so no record. Its fault says nothing about other operations and leaves reachable() as it is.
    virtual boost::asio::awaitable<Outcome<Reaped>> reap(std::size_t limit) = 0;

    /// Reaches for the database, connecting when it must; an empty string, or what keeps it from being used.
    virtual boost::asio::awaitable<std::string> probe() = 0;

    /// Whether the last contact succeeded (false before the first); for readiness, not for decisions.
    virtual bool reachable() const = 0;
};

}  // namespace oncegate::store
