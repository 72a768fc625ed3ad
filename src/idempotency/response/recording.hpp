#pragma once
// An upstream response between the arrival of its head and the write that completes its record.

#include "idempotency/chunk_writer.hpp"
#include "idempotency/recorder.hpp"

namespace oncegate::idempotency {

/// Returns whether `policy` allows a response with the header `fields` to be stored.
core::Storability response_storability(const core::Policy& policy, const http::Fields& fields);

/// Returns the stored form of `head`, without a body and without the headers in `record.exclude_headers`.
std::shared_ptr<core::StoredResponse> stored_head(const proxy::RequestContext& request, const http::ResponseHead& head);

/// The parts of a response head that decide what happens to the record.
class ResponseOutcome {
 public:
    ResponseOutcome(const core::Policy& policy, const http::ResponseHead& received);

    /// Returns the input for core::classify(). The result refers to this object.
    core::UpstreamResponse get() const { return {status_, storability_, outcome_field_, retry_after_}; }

 private:
    int status_;
    core::Storability storability_;
    std::string outcome_field_;
    std::chrono::seconds retry_after_;
};

/// Stores a response whose body arrives in parts. The object does not refer to the client's request, so a background
/// task can continue the recording after a timeout.
class Recording {
 public:
    /// `head` is the response head in the form that is sent to the client.
    Recording(Recorder& recorder, const http::ResponseHead& head, ResponseOutcome outcome);

    ChunkWriter& body() { return body_; }
    /// Returns the response. Its body and length are set by finish().
    core::StoredResponse& response() { return *response_; }
    /// Stores the rest of the body and writes the result of the attempt.
    Task<void> finish(Recorder& recorder);

 private:
    std::shared_ptr<core::StoredResponse> response_;
    ResponseOutcome outcome_;
    ChunkWriter body_;
};

}  // namespace oncegate::idempotency
