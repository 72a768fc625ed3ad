#pragma once
// An upstream response between the arrival of its head and the write that completes its record.

#include "idempotency/chunk_writer.hpp"
#include "idempotency/recorder.hpp"

namespace oncegate::idempotency {

/// Returns whether `policy` allows a response with the header `fields` to be stored.
core::Storability response_storability(const core::Policy& policy, const http::Fields& fields);

/// Returns true if `response` asks the client to repeat `request` at another target: it is a 307, a 308, or a 301 that
/// only corrects the slashes of the path. After a 301, clients change only POST to GET (RFC 9110, section 15.4.2).
bool repeats_request(const http::RequestHead& request, const http::ResponseHead& response);

/// Returns the stored form of headers or trailers, which omits the fields in `record.exclude_headers`.
http::Fields stored_fields(const core::Policy& policy, http::Fields fields);

/// Returns the stored form of `head`, without a body.
std::shared_ptr<core::StoredResponse> stored_head(const proxy::RequestContext& request, const http::ResponseHead& head);

/// The parts of a response that decide what happens to the record.
class ResponseOutcome {
 public:
    /// `delay` is the time from the end of the request to `received`, or nullopt for a late response.
    ResponseOutcome(const proxy::RequestContext& request, const http::ResponseHead& received,
                    std::optional<std::chrono::nanoseconds> delay);

    /// Takes the beginning of the body into account, which can identify the error page of a gateway.
    void examine(const http::ResponseHead& received, std::string_view body);
    /// Takes the end of the response into account, which holds the status of a gRPC call. Returns the trailers to send
    /// and record. Only a gRPC call keeps its trailers.
    http::Fields finish(const core::Policy& policy, const http::Fields& trailers, std::uint64_t body_bytes);
    /// Returns the input for core::classify(). The result refers to this object.
    core::UpstreamResponse get() const {
        return {status_, storability_, outcome_field_, retry_after_, grpc_status_, evidence_};
    }

 private:
    int status_;
    core::Storability storability_;
    std::string outcome_field_;
    std::chrono::seconds retry_after_;
    std::optional<http::Fields> grpc_headers_;  ///< The response headers, if the request is a gRPC call.
    std::string_view grpc_status_;
    std::optional<std::chrono::nanoseconds> delay_;
    core::Evidence evidence_;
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
    /// Sets the trailers that the upstream sent. Call it once, after the whole body has been added.
    void set_trailers(const core::Policy& policy, const http::Fields& received);
    /// Returns the trailers to send. Unlike the stored ones, they include the fields in `record.exclude_headers`.
    const http::Fields& trailers() const { return trailers_; }
    /// Stores the rest of the body and writes the result of the attempt.
    Task<void> finish(Recorder& recorder);

 private:
    std::shared_ptr<core::StoredResponse> response_;
    ResponseOutcome outcome_;
    ChunkWriter body_;
    http::Fields trailers_;
};

}  // namespace oncegate::idempotency
