#pragma once
// Renders proxy errors as RFC 9457 problem documents. Each also has the members `code`, `message` and `error`, because
// popular SDKs expect them and some treat a body without `error` as a success.

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "http/message.hpp"

namespace oncegate::core {

enum class ProblemKind : std::uint8_t {
    key_missing,
    key_invalid,
    principal_missing,
    key_reused,
    credentials_mismatch,
    in_flight,
    outcome_unknown,
    not_replayable,
    key_expired,
    store_unavailable,
    route_changed,
    upstream_unreachable,
    upstream_failed,
    upstream_timeout,
    body_too_large,
    head_too_large,
    overloaded,
    unauthorized,
    no_route,
    bad_request,
};

/// Returns the fragment of the problem type URI, such as "key-missing". It is also the value of `code`.
std::string_view fragment(ProblemKind kind);
/// Returns all problem kinds in declaration order.
std::vector<ProblemKind> all_problem_kinds();
/// Returns the status that is used unless the problem overrides it.
int default_status(ProblemKind kind);
/// Returns a short summary that is the same for every occurrence (RFC 9457 §3.1.3).
std::string_view title(ProblemKind kind);
/// Returns the default `detail`, which explains what happened and what the client should do.
std::string_view explanation(ProblemKind kind);

struct Problem {
    ProblemKind kind{};
    std::string detail;                                    ///< If empty, explanation(kind) is used.
    std::optional<int> status;                             ///< Overrides default_status(kind).
    std::optional<std::chrono::milliseconds> retry_after;  ///< Rounded up to whole seconds.
    std::string www_authenticate;                          ///< The 401 challenge (RFC 9110 §11.6.1), if any.
    std::string reference;  ///< The key_hash of the request, which the client can quote to support; may be empty.
    std::optional<std::chrono::sys_seconds> retry_before{};  ///< The earliest time at which the key can expire.
};

/// Returns the message for the client: the detail, followed by the deadline and the reference, because many SDKs show
/// only this text.
std::string client_message(const Problem& problem);

Problem make_problem(ProblemKind kind, std::string detail = {}, std::optional<int> status = std::nullopt);

struct ProblemResponse {
    int status = 0;
    std::string reason;
    /// Content-Type, Cache-Control, Link and, if needed, Retry-After, WWW-Authenticate and Idempotency-Reference.
    /// Content-Length is added later.
    http::Fields fields;
    std::string body;
};

/// The content type of a problem document. The body is the same for both.
enum class ErrorFormat : std::uint8_t {
    problem,  ///< `application/problem+json`
    json,     ///< `application/json`, for clients that check the status only if they know the content type.
};

/// Renders a problem document. `policy_page` must be an absolute URL without a fragment.
ProblemResponse render(const Problem& problem, std::string_view policy_page, ErrorFormat format = ErrorFormat::problem);

}  // namespace oncegate::core
