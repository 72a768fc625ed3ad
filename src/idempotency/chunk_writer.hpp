#pragma once
// Writes a large response body to the store in chunks, using bounded memory. If a write fails, the rest of the body is
// saved in a temporary file and written to the store later, so that the client does not wait for the store to recover.

#include "net/spool.hpp"
#include "proxy/request_context.hpp"
#include "store/store.hpp"

namespace oncegate::idempotency {

/// A body up to this size is stored in the record itself. A larger body is stored in chunks of this size.
inline constexpr std::size_t chunk_bytes = 256U << 10;

/// The part of a response body that has not been stored yet.
struct PendingBody {
    net::Spool bytes{0};
    std::uint64_t offset = 0;  ///< The position of the next chunk in `bytes`.
    /// The index of the next chunk to store, counted from the start of the response body.
    std::uint32_t next_chunk = 0;
};

/// Stores the remaining chunks of `body`. After an error, another call resumes at the chunk that failed.
Task<store::StoreResult<store::WriteResult>> flush_pending(store::Store& store, store::FencingToken token,
                                                           PendingBody& body);

class ChunkWriter {
 public:
    ChunkWriter(store::Store& store, const store::FencingToken& token) : store_(store), token_(token) {}

    /// Appends `data`. A full chunk is stored when more data follows it.
    Task<void> add(const proxy::RequestContext& request, std::string_view data);
    /// Stores the last chunk and sets the length and chunk count of `response`. A body that fits in one chunk is moved
    /// into `response` instead.
    Task<void> finish(const proxy::RequestContext& request, core::StoredResponse& response);
    /// Stops storing the response body and drops any buffered data. The writer calls this itself if the body exceeds
    /// `record.body_limit` or this attempt no longer owns the idempotency key.
    void discard();

    bool is_discarded() const { return discarded_; }
    std::uint64_t bytes() const { return bytes_; }
    /// Returns the data that could not be stored because of a store error, or null.
    std::unique_ptr<PendingBody> take_pending() { return std::move(pending_); }

 private:
    Task<void> flush(const proxy::RequestContext& request);

    store::Store& store_;
    store::FencingToken token_;
    std::string buffer_;
    std::uint32_t next_chunk_ = 0;
    std::uint64_t bytes_ = 0;
    std::unique_ptr<PendingBody> pending_;
    bool discarded_ = false;
};

}  // namespace oncegate::idempotency
