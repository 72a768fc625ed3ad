#include "core/policy/problem.hpp"

#include <fmt/chrono.h>
#include <fmt/format.h>
#include <algorithm>
#include <array>
#include <boost/json.hpp>
#include <ranges>

namespace oncegate::core {
namespace {

/// The fixed properties of a problem kind.
struct Entry {
    ProblemKind kind;
    int status;
    std::string_view fragment;
    std::string_view error_type;  ///< The value of `error.type`, using the names that payment SDKs expect.
    std::string_view title;
    std::string_view explanation;
};

constexpr std::string_view idempotency = "idempotency_error";
constexpr std::string_view invalid_request = "invalid_request_error";
constexpr std::string_view api_error = "api_error";

/// Indexed by ProblemKind.
constexpr auto problem_table = std::to_array<Entry>({
    {ProblemKind::key_missing, 400, "key-missing", idempotency, "Idempotency key missing",
     "This request requires an idempotency key. The request was not processed."},
    {ProblemKind::key_invalid, 400, "key-invalid", idempotency, "Invalid idempotency key",
     "The idempotency key is malformed or does not meet the requirements of this route. The request was not "
     "processed."},
    {ProblemKind::principal_missing, 400, "principal-missing", idempotency, "Client identity missing",
     "A value that identifies the owner of the idempotency key is missing. The request was not processed."},
    {ProblemKind::key_reused, 422, "key-reused", idempotency, "Idempotency key reused",
     "This idempotency key was already used for a different request. Use a new key for each new operation."},
    {ProblemKind::credentials_mismatch, 409, "credentials-mismatch", idempotency, "Key used with other credentials",
     "A request with this idempotency key was received with other credentials, such as another token, cookie or "
     "header. This request was not executed. Retry with the original credentials, or check the result of the earlier "
     "request before you use a new key."},
    {ProblemKind::in_flight, 409, "in-flight", idempotency, "Original request in progress",
     "A request with this idempotency key is still in progress. Retry later with the same key to get its response."},
    {ProblemKind::outcome_unknown, 409, "outcome-unknown", idempotency, "Outcome of the original request unknown",
     "An earlier request with this idempotency key may have been executed, but no complete response was received. It "
     "will not be repeated automatically. Retry later with the same key, or check whether the operation took effect "
     "before using a new key."},
    {ProblemKind::not_replayable, 409, "not-replayable", idempotency, "Response not replayable",
     "The request with this idempotency key was executed, but its response was not stored and cannot be replayed."},
    {ProblemKind::key_expired, 412, "key-expired", idempotency, "Idempotency key expired",
     "This idempotency key was used before and has expired. The earlier request may have been executed, so check its "
     "result before you use a new key."},
    {ProblemKind::store_unavailable, 503, "store-unavailable", api_error, "Idempotency store unavailable",
     "The idempotency key could not be checked, so the request was not forwarded. Retry with the same key."},
    {ProblemKind::route_changed, 503, "route-changed", api_error, "Route configuration changed",
     "A configuration change prevents the proxy from finding earlier idempotency keys, so the request was not "
     "forwarded. Retry later with the same key."},
    {ProblemKind::upstream_unreachable, 502, "upstream-unreachable", api_error, "Upstream unreachable",
     "The upstream service could not be reached, so the request was not sent. It is safe to retry, with the same "
     "idempotency key if the request had one."},
    {ProblemKind::upstream_failed, 502, "upstream-failed", api_error, "Upstream failed",
     "The upstream service did not return a complete, valid response. The request may have been executed. If it had "
     "an idempotency key, retry only with the same key."},
    {ProblemKind::upstream_timeout, 504, "upstream-timeout", api_error, "Upstream timed out",
     "The upstream service did not respond in time. The request may have been executed. If it had an idempotency key, "
     "retry only with the same key."},
    {ProblemKind::body_too_large, 413, "body-too-large", invalid_request, "Request body too large",
     "The request body exceeds the size limit. The request was not processed."},
    {ProblemKind::head_too_large, 431, "head-too-large", invalid_request, "Request headers too large",
     "The request line and headers exceed the size limit. The request was not processed."},
    {ProblemKind::overloaded, 503, "overloaded", api_error, "Too many requests in progress",
     "The proxy (503) or the caller (429) has reached a limit on its concurrent work. The request was not processed. "
     "Retry with the same key."},
    {ProblemKind::unauthorized, 401, "unauthorized", "authentication_error", "Unauthorized",
     "The credentials were rejected. The request was not processed."},
    {ProblemKind::no_route, 404, "no-route", invalid_request, "No matching route",
     "No route matches this host, method and path. The request was not processed."},
    {ProblemKind::bad_request, 400, "bad-request", invalid_request, "Malformed request",
     "The HTTP message is invalid or ambiguous. The request was not processed."},
});
static_assert(problem_table.size() == static_cast<std::size_t>(ProblemKind::bad_request) + 1);
static_assert(std::ranges::is_sorted(problem_table, {}, &Entry::kind));

const Entry& entry(ProblemKind kind) { return problem_table.at(static_cast<std::size_t>(kind)); }

std::string deadline_text(std::chrono::sys_seconds time) {
    return fmt::format("{:%FT%T}Z", fmt::gmtime(time.time_since_epoch().count()));
}

std::string document(const Problem& problem, int status, std::string_view policy_page) {
    const auto& info = entry(problem.kind);
    const auto detail = client_message(problem);
    boost::json::object body;
    body["type"] = fmt::format("{}#{}", policy_page, info.fragment);
    body["title"] = info.title;
    body["status"] = status;
    body["detail"] = detail;
    body["code"] = info.fragment;
    body["message"] = detail;
    if (!problem.reference.empty()) body["reference"] = problem.reference;
    if (problem.retry_before) body["retry_before"] = deadline_text(*problem.retry_before);
    // Without the `errors` array, some SDKs report every error as an internal error with status 500.
    body["error"] = {
        {"type", info.error_type}, {"code", info.fragment}, {"message", detail}, {"errors", boost::json::array()}};
    return boost::json::serialize(body);
}

std::string format_retry_after(std::chrono::milliseconds time) {
    return std::to_string(
        std::chrono::ceil<std::chrono::seconds>(std::max(time, std::chrono::milliseconds(0))).count());
}

}  // namespace

Problem make_problem(ProblemKind kind, std::string detail, std::optional<int> status) {
    return {kind, std::move(detail), status, std::nullopt, {}, {}};
}

std::string client_message(const Problem& problem) {
    auto message = problem.detail.empty() ? std::string(explanation(problem.kind)) : problem.detail;
    if (problem.retry_before)
        message += fmt::format(" Stop retrying before {}, when the key can expire; a later retry may execute again.",
                               deadline_text(*problem.retry_before));
    if (!problem.reference.empty()) message += fmt::format(" Reference: {}.", problem.reference);
    return message;
}

std::string_view fragment(ProblemKind kind) { return entry(kind).fragment; }

int default_status(ProblemKind kind) { return entry(kind).status; }

std::string_view title(ProblemKind kind) { return entry(kind).title; }

std::string_view explanation(ProblemKind kind) { return entry(kind).explanation; }

std::vector<ProblemKind> all_problem_kinds() {
    return problem_table | std::views::transform(&Entry::kind) | std::ranges::to<std::vector>();
}

ProblemResponse render(const Problem& problem, std::string_view policy_page, ErrorFormat format) {
    const auto& info = entry(problem.kind);
    ProblemResponse response;
    response.status = problem.status.value_or(info.status);
    response.reason = http::reason_phrase(response.status);
    response.fields.add("Content-Type", format == ErrorFormat::json ? "application/json" : "application/problem+json");
    response.fields.add("Cache-Control", "no-store");
    response.fields.add("Link", fmt::format(R"(<{}>; rel="describedby"; type="text/html")", policy_page));
    if (problem.retry_after) response.fields.add("Retry-After", format_retry_after(*problem.retry_after));
    if (!problem.www_authenticate.empty()) response.fields.add("WWW-Authenticate", problem.www_authenticate);
    if (!problem.reference.empty()) response.fields.add("Idempotency-Reference", problem.reference);
    response.body = document(problem, response.status, policy_page);
    return response;
}

}  // namespace oncegate::core
