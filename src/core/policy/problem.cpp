#include "core/policy/problem.hpp"

#include <fmt/format.h>
#include <algorithm>
#include <array>
#include <boost/json.hpp>

namespace oncegate::core {
namespace {

/// What is the same for every occurrence of a kind.
struct Entry {
    ProblemKind kind;
    int status;
    std::string_view fragment;
    std::string_view error_type;  ///< of the `error` member, in the words that payment SDKs know
    std::string_view title;
    std::string_view explanation;
};

constexpr std::string_view idempotency = "idempotency_error";
constexpr std::string_view invalid_request = "invalid_request_error";
constexpr std::string_view service = "api_error";

/// Indexed by ProblemKind.
constexpr auto problem_table = std::to_array<Entry>({
    {ProblemKind::key_missing, 400, "key-missing", idempotency, "Idempotency key missing",
     "This request needs an idempotency key, and none was sent. Nothing was done."},
    {ProblemKind::key_invalid, 400, "key-invalid", idempotency, "Idempotency key not valid",
     "The idempotency key cannot be read or does not meet the rules of this route. Nothing was done."},
    {ProblemKind::principal_missing, 400, "principal-missing", idempotency, "Owner of the key unknown",
     "The request lacks a part that tells whose idempotency key it is. Nothing was done."},
    {ProblemKind::key_reused, 422, "key-reused", idempotency, "Idempotency key used for another request",
     "A different request was already made with this key. Use a new key for a new operation."},
    {ProblemKind::in_flight, 409, "in-flight", idempotency, "First request still running",
     "A request with this key is still running. Retry later with the same key to get its response."},
    {ProblemKind::outcome_unknown, 409, "outcome-unknown", idempotency, "Outcome of the first request unknown",
     "An earlier request with this key may have been executed, and no complete response came back. It is not repeated "
     "automatically. Retry later with the same key, or find out whether the operation was done before using a new "
     "key."},
    {ProblemKind::not_replayable, 409, "not-replayable", idempotency, "Response not kept",
     "The request with this key was executed, but its response was not kept, so that it cannot be given again."},
    {ProblemKind::key_expired, 412, "key-expired", idempotency, "Idempotency key expired",
     "This key was used before, and its lifetime is over. Use a new key for a new operation."},
    {ProblemKind::store_unavailable, 503, "store-unavailable", service, "Idempotency store unavailable",
     "The key cannot be checked at the moment, so the request was not forwarded. Retry with the same key."},
    {ProblemKind::upstream_unreachable, 502, "upstream-unreachable", service, "Upstream not reached",
     "The service behind this proxy could not be reached. Nothing was sent to it: the same request can be sent again, "
     "with the same idempotency key if it had one."},
    {ProblemKind::upstream_failed, 502, "upstream-failed", service, "Upstream failed",
     "The service behind this proxy broke off before it had answered. The request may have been executed. If it had an "
     "idempotency key, retry with that one, never with a new one."},
    {ProblemKind::upstream_timeout, 504, "upstream-timeout", service, "Upstream timed out",
     "The service behind this proxy did not answer in time. The request may have been executed. If it had an "
     "idempotency key, retry with that one, never with a new one."},
    {ProblemKind::body_too_large, 413, "body-too-large", invalid_request, "Request body too large",
     "The request body is larger than this proxy accepts. Nothing was done."},
    {ProblemKind::head_too_large, 431, "head-too-large", invalid_request, "Request head too large",
     "The request line and header fields are larger than this proxy accepts. Nothing was done."},
    {ProblemKind::overloaded, 503, "overloaded", service, "Too many requests in progress",
     "This proxy is at its limit of concurrent requests. Nothing was done; retry with the same key."},
    {ProblemKind::unauthorized, 401, "unauthorized", "authentication_error", "Not authorised",
     "The credentials of this request were refused. Nothing was done."},
    {ProblemKind::no_route, 404, "no-route", invalid_request, "No route",
     "Nothing is served at this host, method and path. Nothing was done."},
    {ProblemKind::bad_request, 400, "bad-request", invalid_request, "Malformed request",
     "The request is not valid HTTP, or could be understood in more than one way. Nothing was done."},
});
static_assert(problem_table.size() == static_cast<std::size_t>(ProblemKind::bad_request) + 1);
static_assert(std::ranges::is_sorted(problem_table, {}, &Entry::kind));

const Entry& entry(ProblemKind kind) { return problem_table.at(static_cast<std::size_t>(kind)); }

std::string document(const Entry& about, int status, std::string_view detail, std::string_view policy_page) {
    boost::json::object body;
    body["type"] = fmt::format("{}#{}", policy_page, about.fragment);
    body["title"] = about.title;
    body["status"] = status;
    body["detail"] = detail;
    body["code"] = about.fragment;
    body["message"] = detail;
    // An SDK that finds no list of errors here calls any of them an internal one, with status 500.
    body["error"] = {
        {"type", about.error_type}, {"code", about.fragment}, {"message", detail}, {"errors", boost::json::array()}};
    return boost::json::serialize(body);
}

std::string whole_seconds(std::chrono::milliseconds time) {
    return std::to_string(
        std::chrono::ceil<std::chrono::seconds>(std::max(time, std::chrono::milliseconds(0))).count());
}

}  // namespace

Problem problem_of(ProblemKind kind, std::string detail, std::optional<int> status) {
    return {kind, std::move(detail), status, std::nullopt, {}};
}

std::string_view fragment(ProblemKind kind) { return entry(kind).fragment; }

int default_status(ProblemKind kind) { return entry(kind).status; }

std::string_view title(ProblemKind kind) { return entry(kind).title; }

std::string_view explanation(ProblemKind kind) { return entry(kind).explanation; }

const std::vector<ProblemKind>& all_problem_kinds() {
    static const auto kinds = [] {
        std::vector<ProblemKind> all;
        for (const auto& row : problem_table) all.push_back(row.kind);
        return all;
    }();
    return kinds;
}

ProblemResponse render(const Problem& problem, std::string_view policy_page) {
    const auto& about = entry(problem.kind);
    ProblemResponse response;
    response.status = problem.status.value_or(about.status);
    response.reason = http::reason_phrase(response.status);
    response.fields.add("Content-Type", "application/problem+json");
    response.fields.add("Cache-Control", "no-store");
    response.fields.add("Link", fmt::format(R"(<{}>; rel="describedby"; type="text/html")", policy_page));
    if (problem.retry_after) response.fields.add("Retry-After", whole_seconds(*problem.retry_after));
    if (!problem.www_authenticate.empty()) response.fields.add("WWW-Authenticate", problem.www_authenticate);
    const auto detail = problem.detail.empty() ? about.explanation : std::string_view(problem.detail);
    response.body = document(about, response.status, detail, policy_page);
    return response;
}

}  // namespace oncegate::core
