#include "core/policy/grpc.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <boost/url/encode.hpp>
#include <boost/url/grammar/lut_chars.hpp>
#include <boost/url/grammar/vchars.hpp>

#include "base/result.hpp"
#include "base/text/ascii.hpp"

namespace oncegate::core {

namespace {

/// Indexed by the gRPC status code.
constexpr auto grpc_results = std::to_array<GrpcResult>({
    {200, "OK"},
    {502, "CANCELLED"},
    {500, "UNKNOWN"},
    {400, "INVALID_ARGUMENT"},
    {504, "DEADLINE_EXCEEDED"},
    {404, "NOT_FOUND"},
    {409, "ALREADY_EXISTS"},
    {403, "PERMISSION_DENIED"},
    {507, "RESOURCE_EXHAUSTED"},  // Not 429, which releases the key: the response may have been too large.
    {400, "FAILED_PRECONDITION"},
    {409, "ABORTED"},
    {400, "OUT_OF_RANGE"},
    {501, "UNIMPLEMENTED"},
    {500, "INTERNAL"},
    {502, "UNAVAILABLE"},
    {500, "DATA_LOSS"},
    {401, "UNAUTHENTICATED"},
});

constexpr std::string_view missing_grpc_status = "missing";

enum class GrpcCode : std::uint8_t {
    unknown = 2,
    invalid_argument = 3,
    deadline_exceeded = 4,
    permission_denied = 7,
    resource_exhausted = 8,
    failed_precondition = 9,
    unimplemented = 12,
    unavailable = 14,
    unauthenticated = 16,
};

/// Maps the HTTP status with which the proxy or the authorization service denied a call.
GrpcCode denial_code(int status) {
    if (status == 403) return GrpcCode::permission_denied;
    return status == 429 || status >= 500 ? GrpcCode::unavailable : GrpcCode::unauthenticated;
}

GrpcCode grpc_code(const Problem& problem) {
    const int status = problem.status.value_or(default_status(problem.kind));
    switch (problem.kind) {
        case ProblemKind::in_flight:
        case ProblemKind::store_unavailable:
        case ProblemKind::route_changed:
        case ProblemKind::upstream_unreachable:
        case ProblemKind::upstream_failed:
        case ProblemKind::overloaded: return GrpcCode::unavailable;
        case ProblemKind::key_missing:
        case ProblemKind::key_invalid:
        case ProblemKind::principal_missing:
        case ProblemKind::key_reused: return GrpcCode::invalid_argument;
        case ProblemKind::credentials_mismatch:
        case ProblemKind::outcome_unknown:
        case ProblemKind::not_replayable:
        case ProblemKind::key_expired: return GrpcCode::failed_precondition;
        case ProblemKind::upstream_timeout: return GrpcCode::deadline_exceeded;
        case ProblemKind::body_too_large:
        case ProblemKind::head_too_large: return GrpcCode::resource_exhausted;
        case ProblemKind::unauthorized: return denial_code(status);
        case ProblemKind::no_route: return GrpcCode::unimplemented;
        case ProblemKind::bad_request: return status == 408 ? GrpcCode::deadline_exceeded : GrpcCode::invalid_argument;
    }
    base::fatal_error("invalid enumerator");
}

/// Percent-encodes `text` as the protocol requires for grpc-message.
std::string encode_grpc_message(std::string_view text) {
    static constexpr auto unescaped = boost::urls::grammar::lut_chars(boost::urls::grammar::vchars) + ' ' - '%';
    return boost::urls::encode(text, unescaped);
}

}  // namespace

GrpcResult grpc_result(const RecordRule& rule, int http_status, const http::Fields& status_fields) {
    const auto code = base::parse_integer<std::size_t>(status_fields.combined("grpc-status").value_or(""));
    if (!code) return {rule.free_statuses.mentions(http_status) ? http_status : 502, missing_grpc_status};
    return grpc_results.at(*code < grpc_results.size() ? *code : static_cast<std::size_t>(GrpcCode::unknown));
}

bool is_server_error(int http_status, std::optional<unsigned> grpc_status) {
    const auto code = http_status == 200 ? grpc_status.value_or(0) : 0;
    return http_status / 100 == 5 || code >= grpc_results.size() || grpc_results.at(code).http_status >= 500;
}

int grpc_status_code(std::string_view name) {
    const auto* found = std::ranges::find(grpc_results, name, &GrpcResult::name);
    return found == grpc_results.end() ? -1 : static_cast<int>(found - grpc_results.begin());
}

std::string_view grpc_status_name(int code) {
    const bool is_valid = code >= 0 && code < std::ssize(grpc_results);
    return is_valid ? grpc_results.at(static_cast<std::size_t>(code)).name : missing_grpc_status;
}

void prepare_keyed_grpc_call(const Policy& policy, http::Fields& fields) {
    fields.remove("grpc-timeout");
    if (policy.grpc) fields.set("grpc-accept-encoding", "identity");
}

http::Fields grpc_trailers(const Problem& problem) {
    const auto code = grpc_code(problem);
    const auto detail = client_message(problem);
    http::Fields fields;
    fields.add("grpc-status", std::to_string(static_cast<int>(code)));
    fields.add("grpc-message",
               encode_grpc_message(fmt::format("{}: {}", fragment(problem.kind), base::trim_ows(detail))));
    // This field is the equivalent of Retry-After (gRFC A6).
    if (code == GrpcCode::unavailable && problem.retry_after)
        fields.add("grpc-retry-pushback-ms", std::to_string(problem.retry_after->count()));
    return fields;
}

http::Fields grpc_stream_trailers(const Problem& problem) {
    auto fields = grpc_trailers(problem);
    if (grpc_code(problem) == GrpcCode::deadline_exceeded)
        fields.set("grpc-status", std::to_string(static_cast<int>(GrpcCode::unavailable)));
    return fields;
}

http::ResponseHead grpc_error(const Problem& problem) {
    auto head = http::response_head(200);
    head.fields.add("Content-Type", "application/grpc");
    for (const auto trailers = grpc_trailers(problem); const auto field : trailers)
        head.fields.add(field.name, field.value);
    return head;
}

}  // namespace oncegate::core
