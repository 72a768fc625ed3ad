#pragma once
// A large body on its way into the store: gathered into chunks of one size, up to the policy's limit, so that memory
// stays bounded. When the store fails on the way, the rest goes to a temporary file and is stored later: the client
// does not wait for it.

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "async/task.hpp"
#include "net/spool.hpp"
#include "store/store.hpp"

namespace oncegate::idempotency {

inline constexpr std::size_t chunk_bytes = 256U << 10;

/// What of a body the store does not have yet.
struct PendingBody {
    net::Spool bytes{0};
    std::uint64_t stored = 0;      ///< of `bytes`
    std::uint32_t next_chunk = 0;  ///< number of the chunk that begins there
};

/// Stores what is late, as far as the store allows; goes on from there when called again.
Task<store::StoreResult<store::WriteResult>> flush_pending(store::Store& store, store::FencingToken hold,
                                                           PendingBody& late);

class ChunkWriter {
 public:
    enum class State : std::uint8_t {
        writing,
        late,      ///< the store failed: the rest is kept for later
        dropping,  ///< nothing is kept: the limit is passed, the record is not ours any more, or nobody wants it
    };

    ChunkWriter(store::Store& store, const store::FencingToken& hold, std::uint64_t limit)
        : store_(store), hold_(hold), limit_(limit) {}

    /// Takes a piece; stores chunks as they fill.
    Task<void> add(std::string_view piece);
    /// Stores what is left. No add() after it.
    Task<void> finish();

    /// Nothing is kept from now on.
    void drop();

    State state() const { return state_; }
    /// Of the whole body, late ones included.
    std::uint32_t chunks() const;
    std::uint64_t bytes() const { return bytes_; }
    /// With State::late, after finish().
    std::unique_ptr<PendingBody> take_late() { return std::move(late_); }

 private:
    Task<void> store_gathered();
    void keep_late(std::string_view piece);

    store::Store& store_;
    store::FencingToken hold_;
    std::uint64_t limit_;
    State state_ = State::writing;
    std::string gathered_;
    std::uint32_t chunks_ = 0;
    std::uint64_t bytes_ = 0;
    std::unique_ptr<PendingBody> late_;
};

}  // namespace oncegate::idempotency
