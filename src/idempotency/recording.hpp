#pragma once
// An upstream response between the arrival of its head and the write that completes its record.

#include "core/response/classify.hpp"
#include "net/spool.hpp"
#include "proxy/request_context.hpp"
#include "store/store.hpp"

namespace oncegate::idempotency {

/// A body up to this size is stored in the record itself. A larger body is stored in chunks of this size.
inline constexpr std::size_t chunk_bytes = 256U << 10;

/// Returns whether `policy` allows a response with the header `fields` to be stored.
core::Storability response_storability(const core::Policy& policy, const http::Fields& fields);

/// Returns the approximate bytes that `response` takes in the store, without its chunks.
std::uint64_t response_storage_bytes(const core::StoredResponse& response);

/// The rest of a response body after a chunk could not be stored. It is kept in a temporary file, so that the client
/// does not wait for the store to recover.
class PendingBody {
 public:
    /// `first_index` is the index of the chunk that failed. The file is charged to `account`.
    PendingBody(std::uint32_t first_index, async::Account account)
        : account_(std::move(account)), next_index_(first_index) {}

    /// Returns false if the file cannot be written, or if the temporary files are so far above their limit that no
    /// client has an allowance. Until then, the data is accepted, and new keys are refused instead.
    Task<bool> append(async::WorkQueue& queue, std::string_view data);
    std::uint64_t size() const { return bytes_.size(); }
    bool is_stored() const { return offset_ >= bytes_.size(); }
    /// Returns the write of the first chunk that is not stored, or nullopt if the file cannot be read.
    std::optional<store::PutChunk> next_chunk(const store::FencingToken& token) const;
    /// Marks the result of next_chunk() as stored.
    void advance() {
        offset_ += chunk_bytes;
        ++next_index_;
    }

 private:
    async::Account account_;
    net::Spool bytes_{0};
    std::uint64_t offset_ = 0;
    std::uint32_t next_index_;
};

/// Collects a response and the facts that decide what happens to its record. The body stays in memory unless
/// start_streaming() is called. The object refers only to the route's policy, so it can outlive the client's request.
class Recording {
 public:
    /// `length` is the declared length of the body. `delay` is the time from the end of the request to `received`, or
    /// nullopt if that time is unknown.
    Recording(const proxy::RouteContext& request, http::ResponseHead received, codec::BodyLength length,
              std::optional<std::chrono::nanoseconds> delay);

    void append(std::string_view data);
    /// Marks the end of the body. For a gRPC call, `trailers` also hold the status.
    void end(const http::Fields& trailers);
    /// Stops keeping the whole body in memory, and returns a copy of the data so far. From then on, the caller must
    /// call store_chunks() after append() and after end(). Later calls do nothing.
    std::string start_streaming(core::AttemptFacts attempt);
    /// Moves the data that does not belong in the record itself to the store, or to a PendingBody if the store fails.
    Task<void> store_chunks(const proxy::RouteContext& request, store::Store& store, const store::FencingToken& token);

    /// Returns the head for the client. It and trailers() include the fields in `record.exclude_headers`.
    http::ResponseHead& head() { return head_; }
    http::Fields& trailers() { return trailers_; }
    /// Returns the response as it is stored. It has the whole body if the response is not streamed.
    std::shared_ptr<const core::StoredResponse> stored() const { return stored_; }
    /// Returns the data that could not be stored because of a store error, or null.
    std::unique_ptr<PendingBody> take_pending() { return std::move(pending_); }
    /// Returns the input for core::classify(). The result refers to this object.
    core::UpstreamResponse outcome() const;

    codec::BodyLength declared_length() const { return declared_length_; }
    std::uint64_t size() const { return stored_->body_bytes; }
    bool is_complete() const { return is_complete_; }
    bool is_streamed() const { return is_streamed_; }
    /// Returns true if the body is not stored: it is too large, it will not be replayed, or the key was taken over.
    bool is_discarded() const { return is_discarded_ || size() > policy_->record.body_limit; }

 private:
    std::string_view buffered() const { return stored_->body; }
    void update_evidence();

    const core::Policy* policy_;
    async::Account account_;
    http::ResponseHead received_;
    http::ResponseHead head_;
    http::Fields trailers_;
    codec::BodyLength declared_length_;
    std::optional<std::chrono::nanoseconds> delay_;
    std::shared_ptr<core::StoredResponse> stored_ = std::make_shared<core::StoredResponse>();
    std::unique_ptr<PendingBody> pending_;
    core::UpstreamResponse outcome_;
    std::string outcome_field_;
    bool is_grpc_;
    bool is_complete_ = false;
    bool is_streamed_ = false;
    bool is_discarded_ = false;
};

}  // namespace oncegate::idempotency
