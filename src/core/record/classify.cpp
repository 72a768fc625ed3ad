#include "core/record/classify.hpp"

#include <algorithm>
#include <cstdlib>

#include <boost/url/encode.hpp>
#include <boost/url/rfc/unreserved_chars.hpp>
#include "base/text/ascii.hpp"

namespace oncegate::core {

namespace {

/// "Nothing was done" is only the whole truth when no earlier attempt may have acted.
Disposition nothing_done(std::uint32_t attempt) { return attempt == 1 ? Disposition::release : Disposition::unknown; }

Disposition kept(Storability storability) {
    return storability == Storability::replayable ? Disposition::complete : Disposition::complete_unreplayable;
}

Disposition nobody_knows(const Policy& policy, Storability storability) {
    return policy.unknown_outcome == UnknownOutcome::fail ? kept(storability) : Disposition::unknown;
}

Disposition of_failure(const Policy& policy, const Failure& failure, std::uint32_t attempt) {
    if (failure.state != http::SendState::maybe_processed) return nothing_done(attempt);
    return policy.unknown_outcome == UnknownOutcome::fail ? Disposition::complete_failure : Disposition::unknown;
}

Disposition of_answer(const Policy& policy, const UpstreamResponse& answer, std::uint32_t attempt) {
    if (policy.record.upstream_decides) {
        const auto word = base::trim_ows(answer.outcome_field);
        if (word == "record") return kept(answer.storability);
        if (word == "free") return nothing_done(attempt);
        if (word == "unknown") return nobody_knows(policy, answer.storability);
    }
    if (policy.record.free_statuses.contains(answer.status)) return nothing_done(attempt);
    if (policy.record.unknown_statuses.contains(answer.status)) return nobody_knows(policy, answer.storability);
    return kept(answer.storability);
}

Disposition of_message(const Policy& policy, const UpstreamResponse& answer) {
    if (policy.record.upstream_decides) {
        const auto word = base::trim_ows(answer.outcome_field);
        if (word == "record") return kept(answer.storability);
        if (word == "free") return Disposition::retryable;
        if (word == "unknown") return Disposition::unknown;
    }
    if (policy.record.free_statuses.contains(answer.status)) return Disposition::retryable;
    if (policy.record.unknown_statuses.contains(answer.status) || answer.status >= 500) return Disposition::unknown;
    return answer.status < 300 ? kept(answer.storability) : Disposition::permanent_failure;
}

Disposition of_message(const Policy& policy, const UpstreamOutcome& outcome) {
    if (const auto* answer = std::get_if<UpstreamResponse>(&outcome)) return of_message(policy, *answer);
    return std::get<Failure>(outcome).state != http::SendState::maybe_processed ? Disposition::retryable
                                                                                : Disposition::unknown;
}

/// Whether every server takes `key` for a part of one segment: some decode a path before they split it, or twice.
bool stays_in_segment(std::string_view key) {
    constexpr std::string_view separating("/\\%\0", 4);
    return key.find_first_of(separating) == std::string_view::npos;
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
    if (policy.delivery == Delivery::async) return of_message(policy, outcome);
    if (const auto* failure = std::get_if<Failure>(&outcome)) return of_failure(policy, *failure, attempt);
    return of_answer(policy, std::get<UpstreamResponse>(outcome), attempt);
}

bool may_have_begun(const Policy& policy, const UpstreamOutcome& outcome, Disposition verdict) {
    // Only an attempt that was sent has told its name, and one that was sent and not answered is unknown anyway.
    return verdict == Disposition::release && policy.expose_token && std::holds_alternative<UpstreamResponse>(outcome);
}

ProbeResult classify_probe(const AskRule& rule, std::optional<int> status, milliseconds age) {
    if (!status) return ProbeResult::unclear;
    if (rule.done.contains(*status)) return ProbeResult::done;
    if (!rule.not_done.contains(*status)) return ProbeResult::unclear;
    return age < rule.not_done_after ? ProbeResult::not_yet : ProbeResult::not_done;
}

std::optional<std::string> probe_target(const AskRule& rule, std::string_view key) {
    constexpr std::string_view place = "{key}";
    const auto encoded = boost::urls::encode(key, boost::urls::unreserved_chars);
    std::string target;
    std::string_view rest = rule.get;
    for (auto at = rest.find(place); at != std::string_view::npos; at = rest.find(place)) {
        target.append(rest.substr(0, at)).append(encoded);
        rest.remove_prefix(at + place.size());
    }
    target.append(rest);
    const bool in_path = rule.get.find(place) < rule.get.find('?');
    if ((in_path && !stays_in_segment(key)) || has_dot_segment(target)) return std::nullopt;
    return target;
}

std::string reason_text(const UpstreamOutcome& outcome) {
    if (const auto* answer = std::get_if<UpstreamResponse>(&outcome)) {
        return "the upstream answered " + std::to_string(answer->status);
    }
    switch (std::get<Failure>(outcome).cause) {
        case Failure::Cause::unreachable: return "the upstream could not be reached";
        case Failure::Cause::broken: return "the upstream broke off after the request was sent";
        case Failure::Cause::timeout: return "the upstream did not answer in time";
    }
    std::abort();
}

}  // namespace oncegate::core
