#pragma once
// The rules for gRPC calls: how a status affects the record, and how proxy errors are reported.
// See "gRPC over HTTP2" (doc/PROTOCOL-HTTP2.md) and doc/statuscodes.md in the gRPC repository.

#include <optional>
#include <string_view>

#include "core/policy/policy.hpp"
#include "core/policy/problem.hpp"
#include "http/message.hpp"

namespace oncegate::core {

/// The result of a gRPC call, in the terms of `record.free_statuses` and `record.unknown_statuses`.
struct GrpcResult {
    int http_status = 0;
    std::string_view name;  ///< A constant, such as "UNAVAILABLE".
};

/// Interprets a complete response to a gRPC call. `status_fields` holds its trailers, or its headers if it has neither
/// a body nor trailers (Trailers-Only).
///
/// A status maps to the HTTP status in google/rpc/code.proto, except that UNAVAILABLE and CANCELLED map to 502, because
/// they do not prove that the call had no effect. A response without a valid status also maps to 502, unless `rule`
/// lists its `http_status` as free.
GrpcResult grpc_result(const RecordRule& rule, int http_status, const http::Fields& status_fields);

/// Returns true if a response has a 5xx status, or a `grpc-status` that grpc_result() maps to one.
bool is_server_error(int http_status, std::optional<unsigned> grpc_status);

/// Returns the gRPC status code for a GrpcResult::name, or -1 if the response had no valid status.
int grpc_status_code(std::string_view name);

/// Returns the GrpcResult::name for a result of grpc_status_code().
std::string_view grpc_status_name(int code);

/// Adapts the headers of a keyed gRPC call for the upstream. Removes the client's deadline, which would cancel the call
/// and leave its outcome unknown. With `preset: grpc`, also requests uncompressed messages, which any retry can read.
void prepare_keyed_grpc_call(const Policy& policy, http::Fields& fields);

/// Returns the trailers that report `problem`. The status is UNAVAILABLE if a retry of the same call can succeed.
http::Fields grpc_trailers(const Problem& problem);

/// Like grpc_trailers(), for a pass-through call whose response has begun. An idle timeout is UNAVAILABLE, after which
/// a client reopens its stream. DEADLINE_EXCEEDED would tell the client that its own deadline has expired.
http::Fields grpc_stream_trailers(const Problem& problem);

/// Returns the head of a Trailers-Only response that reports `problem`.
http::ResponseHead grpc_error(const Problem& problem);

}  // namespace oncegate::core
