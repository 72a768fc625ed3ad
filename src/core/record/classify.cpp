#include "core/record/classify.hpp"

#include <algorithm>
#include <cstdlib>

#include <boost/url/encode.hpp>
#include <boost/url/rfc/unreserved_chars.hpp>
#include "base/text/ascii.hpp"

namespace oncegate::core {

namespace {

/// Handles an attempt that the upstream did not execute. The key is released only if this was the first attempt.
/// Otherwise the outcome stays unknown, because an earlier attempt may have been executed.
Disposition classify_not_executed(std::uint32_t attempt) {
    return attempt == 1 ? Disposition::release : Disposition::unknown;
}

Disposition classify_executed(Storability storability) {
    return storability == Storability::replayable ? Disposition::complete : Disposition::complete_unreplayable;
}

Disposition classify_unknown(const Policy& policy, Storability storability) {
    return policy.unknown_outcome == UnknownOutcome::fail ? classify_executed(storability) : Disposition::unknown;
}

Disposition classify_failure(const Policy& policy, const Failure& failure, std::uint32_t attempt) {
    if (failure.state != http::SendState::maybe_processed) return classify_not_executed(attempt);
    return policy.unknown_outcome == UnknownOutcome::fail ? Disposition::complete_failure : Disposition::unknown;
}

Disposition classify_response(const Policy& policy, const UpstreamResponse& response, std::uint32_t attempt) {
    if (policy.record.upstream_decides) {
        const auto directive = base::trim_ows(response.outcome_field);
        if (directive == "record") return classify_executed(response.storability);
        if (directive == "free") return classify_not_executed(attempt);
        if (directive == "unknown") return classify_unknown(policy, response.storability);
    }
    if (policy.record.free_statuses.contains(response.status)) return classify_not_executed(attempt);
    if (policy.record.unknown_statuses.contains(response.status)) return classify_unknown(policy, response.storability);
    return classify_executed(response.storability);
}

Disposition classify_async(const Policy& policy, const UpstreamResponse& response) {
    if (policy.record.upstream_decides) {
        const auto directive = base::trim_ows(response.outcome_field);
        if (directive == "record") return classify_executed(response.storability);
        if (directive == "free") return Disposition::retryable;
        if (directive == "unknown") return Disposition::unknown;
    }
    if (policy.record.free_statuses.contains(response.status)) return Disposition::retryable;
    if (policy.record.unknown_statuses.contains(response.status) || response.status >= 500) return Disposition::unknown;
    return response.status < 300 ? classify_executed(response.storability) : Disposition::permanent_failure;
}

Disposition classify_async(const Policy& policy, const UpstreamOutcome& outcome) {
    if (const auto* response = std::get_if<UpstreamResponse>(&outcome)) return classify_async(policy, *response);
    return std::get<Failure>(outcome).state != http::SendState::maybe_processed ? Disposition::retryable
                                                                                : Disposition::unknown;
}

/// Returns false if a server could split `key` into several path segments. Some servers decode a path before splitting
/// it, or decode it twice.
bool is_safe_in_path(std::string_view key) {
    constexpr std::string_view unsafe_chars("/\\%\0", 4);
    return key.find_first_of(unsafe_chars) == std::string_view::npos;
}

bool has_dot_segment(std::string_view target) {
    target = target.substr(0, target.find('?'));
    while (!target.empty()) {
        const auto end = std::min(target.find('/'), target.size());
        const auto segment = target.substr(0, end);
        if (segment == "." || segment == "..") return true;
        target.remove_prefix(std::min(end + 1, target.size()));
    }
    return false;
}

}  // namespace

Disposition classify(const Policy& policy, const UpstreamOutcome& outcome, std::uint32_t attempt) {
    if (policy.delivery == Delivery::async) return classify_async(policy, outcome);
    if (const auto* failure = std::get_if<Failure>(&outcome)) return classify_failure(policy, *failure, attempt);
    return classify_response(policy, std::get<UpstreamResponse>(outcome), attempt);
}

bool may_have_checkpoint(const Policy& policy, const UpstreamOutcome& outcome, Disposition disposition) {
    // Without a response, the key is released only if the request was not processed, so no checkpoint can exist.
    return disposition == Disposition::release && policy.expose_token &&
           std::holds_alternative<UpstreamResponse>(outcome);
}

ProbeResult classify_probe(const AskRule& rule, std::optional<int> status, milliseconds age) {
    if (!status) return ProbeResult::inconclusive;
    if (rule.done.contains(*status)) return ProbeResult::done;
    if (!rule.not_done.contains(*status)) return ProbeResult::inconclusive;
    return age < rule.not_done_after ? ProbeResult::not_yet : ProbeResult::not_done;
}

std::optional<std::string> probe_target(const AskRule& rule, std::string_view key) {
    constexpr std::string_view placeholder = "{key}";
    const auto encoded = boost::urls::encode(key, boost::urls::unreserved_chars);
    std::string target;
    std::string_view rest = rule.get;
    for (auto pos = rest.find(placeholder); pos != std::string_view::npos; pos = rest.find(placeholder)) {
        target.append(rest.substr(0, pos)).append(encoded);
        rest.remove_prefix(pos + placeholder.size());
    }
    target.append(rest);
    const bool in_path = rule.get.find(placeholder) < rule.get.find('?');
    if ((in_path && !is_safe_in_path(key)) || has_dot_segment(target)) return std::nullopt;
    return target;
}

std::string reason_text(const UpstreamOutcome& outcome) {
    if (const auto* response = std::get_if<UpstreamResponse>(&outcome)) {
        if (!response->grpc_status.empty())
            return "the upstream's gRPC status was " + std::string(response->grpc_status);
        return "the upstream returned status " + std::to_string(response->status);
    }
    switch (std::get<Failure>(outcome).cause) {
        case Failure::Cause::unreachable: return "the upstream could not be reached";
        case Failure::Cause::broken: return "the upstream connection failed after the request was sent";
        case Failure::Cause::timeout: return "the upstream timed out";
    }
    std::abort();
}

}  // namespace oncegate::core
