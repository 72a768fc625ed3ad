// Deliberate bugs that verify that the chaos checker detects violations. Each is a common mistake in idempotency
// implementations. The linker substitutes these functions for the real ones (--wrap, see faults.cmake), so the
// production code needs no test hooks. The environment variable ONCEGATE_FAULT selects a bug. It defaults to the CMake
// option of the same name, and an empty value disables all bugs.

#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <iostream>
#include <map>
#include <string>
#include <string_view>
#include <utility>

#include "core/credentials/binding.hpp"
#include "core/policy/presets.hpp"
#include "core/record/decide.hpp"
#include "core/record/scope.hpp"
#include "core/response/classify.hpp"
#include "idempotency/lease_renewer.hpp"
#include "store/postgres/sql/statements.hpp"
#include "store/record_codec.hpp"
#include "upstream/handoff.hpp"

#ifndef ONCEGATE_FAULT
#define ONCEGATE_FAULT ""
#endif

namespace oncegate {
namespace {

constexpr std::array<std::string_view, 11> fault_names{
    "expired-lease-runs-again",   // A key with an expired lease is taken over regardless of the policy.
    "unknown-runs-again",         // A key whose attempt failed with an unknown outcome is taken over.
    "stale-response-overwrites",  // A superseded attempt can still record its response.
    "attempt-not-counted",        // A takeover does not increment the attempt number.
    "lease-not-checked",          // The lease is not checked before the request is sent.
    "handoff-skipped",            // The whole request is written before the upstream has read any of it.
    "scope-ignored",              // Neither the record ID nor the credentials separate tenants.
    "fields-merged",              // Repeated header fields are combined in the record.
    "failure-stays-in-flight",    // A failed attempt leaves its key in flight.
    "store-down-passes",          // Requests are forwarded without a claim during a store outage.
    "descriptors-leak",           // Each attempt leaks a file descriptor.
};

std::string_view select_fault() {
    const char* from_environment = std::getenv("ONCEGATE_FAULT");
    const std::string_view name = from_environment != nullptr ? from_environment : ONCEGATE_FAULT;
    if (name.empty()) return {};
    const auto* match = std::find(fault_names.begin(), fault_names.end(), name);
    if (match == fault_names.end()) {
        std::cerr << "unknown ONCEGATE_FAULT value: " << name << '\n';
        std::exit(2);
    }
    std::cerr << "deliberate bug enabled: " << name << '\n';
    return *match;
}

const std::string_view active_fault = select_fault();

std::string replace_all(std::string text, std::string_view from, std::string_view to) {
    for (auto pos = text.find(from); pos != std::string::npos; pos = text.find(from, pos + to.size()))
        text.replace(pos, from.size(), to);
    return text;
}

http::Fields merge_repeated_fields(const http::Fields& fields) {
    http::Fields out;
    for (const auto field : fields) {
        if (!out.find(field.name)) out.add(field.name, fields.combined(field.name).value_or(std::string()));
    }
    return out;
}

}  // namespace

namespace core {

Action real_decide(const Policy& policy, const OwnRecord& existing,
                   bool may_wait) __asm__("__real__ZN8oncegate4core6decideERKNS0_6PolicyERKNS0_9OwnRecordEb");
Action faulty_decide(const Policy& policy, const OwnRecord& existing,
                     bool may_wait) __asm__("__wrap__ZN8oncegate4core6decideERKNS0_6PolicyERKNS0_9OwnRecordEb");

Action faulty_decide(const Policy& policy, const OwnRecord& existing, bool may_wait) {
    if (existing->state == State::unknown) {
        const bool lease_expired = existing->cause.kind == Cause::Kind::lease_expired;
        if (active_fault == (lease_expired ? "expired-lease-runs-again" : "unknown-runs-again")) return TakeOver{};
    }
    return real_decide(policy, existing, may_wait);
}

std::optional<std::string>
real_differing_credential(const CredentialSource&, const Record&, std::int64_t, CallerProof) __asm__(
    "__real__ZN8oncegate4core20differing_credentialB5cxx11ERKNS0_16CredentialSourceERKNS0_6RecordElNS0_11CallerProofE");
std::optional<std::string>
faulty_differing_credential(const CredentialSource&, const Record&, std::int64_t, CallerProof) __asm__(
    "__wrap__ZN8oncegate4core20differing_credentialB5cxx11ERKNS0_16CredentialSourceERKNS0_6RecordElNS0_11CallerProofE");

std::optional<std::string> faulty_differing_credential(const CredentialSource& source, const Record& record,
                                                       std::int64_t now, CallerProof proof) {
    // The tenant header is also compared as a credential, which would prevent the leak.
    return active_fault == "scope-ignored" ? std::nullopt : real_differing_credential(source, record, now, proof);
}

// The build reads each symbol from a single line.
// clang-format off
Disposition real_classify(const Policy& policy, const UpstreamOutcome& outcome, AttemptFacts attempt) __asm__(
    "__real__ZN8oncegate4core8classifyERKNS0_6PolicyERKSt7variantIJNS0_7FailureENS0_16UpstreamResponseEEENS0_12AttemptFactsE");
Disposition faulty_classify(const Policy& policy, const UpstreamOutcome& outcome, AttemptFacts attempt) __asm__(
    "__wrap__ZN8oncegate4core8classifyERKNS0_6PolicyERKSt7variantIJNS0_7FailureENS0_16UpstreamResponseEEENS0_12AttemptFactsE");
// clang-format on

Disposition faulty_classify(const Policy& policy, const UpstreamOutcome& outcome, AttemptFacts attempt) {
    if (active_fault == "descriptors-leak" && ::dup(STDERR_FILENO) < 0) std::abort();
    return real_classify(policy, outcome, attempt);
}

// faults.cmake requires each mangled name to be on one line.
// clang-format off
RecordId real_make_record_id(const std::vector<ScopeValue>& scope, std::string_view key) __asm__(
    "__real__ZN8oncegate4core14make_record_idERKSt6vectorINS0_10ScopeValueESaIS2_EESt17basic_string_viewIcSt11char_traitsIcEE");
RecordId faulty_make_record_id(const std::vector<ScopeValue>& scope, std::string_view key) __asm__(
    "__wrap__ZN8oncegate4core14make_record_idERKSt6vectorINS0_10ScopeValueESaIS2_EESt17basic_string_viewIcSt11char_traitsIcEE");
// clang-format on

RecordId faulty_make_record_id(const std::vector<ScopeValue>& scope, std::string_view key) {
    return real_make_record_id(active_fault == "scope-ignored" ? std::vector<ScopeValue>() : scope, key);
}

std::optional<Policy> real_preset(std::string_view name) __asm__(
    "__real__ZN8oncegate4core6presetESt17basic_string_viewIcSt11char_traitsIcEE");
std::optional<Policy> faulty_preset(std::string_view name) __asm__(
    "__wrap__ZN8oncegate4core6presetESt17basic_string_viewIcSt11char_traitsIcEE");

std::optional<Policy> faulty_preset(std::string_view name) {
    auto policy = real_preset(name);
    if (policy && active_fault == "store-down-passes") policy->store_down = StoreDown::pass;
    return policy;
}

}  // namespace core

namespace idempotency {

bool real_is_valid(const LeaseRenewer* renewer,
                   std::uint64_t lease_id) __asm__("__real__ZNK8oncegate11idempotency12LeaseRenewer8is_validEm");
bool faulty_is_valid(const LeaseRenewer* renewer,
                     std::uint64_t lease_id) __asm__("__wrap__ZNK8oncegate11idempotency12LeaseRenewer8is_validEm");

bool faulty_is_valid(const LeaseRenewer* renewer, std::uint64_t lease_id) {
    return active_fault == "lease-not-checked" || real_is_valid(renewer, lease_id);
}

}  // namespace idempotency

namespace upstream {

// clang-format off
Task<HandoffResult> real_hand_off(PooledConnection&, http::Handoff, HandoffTimeouts) __asm__(
    "__real__ZN8oncegate8upstream8hand_offERNS0_16PooledConnectionENS_4http7HandoffENS0_15HandoffTimeoutsE");
Task<HandoffResult> faulty_hand_off(PooledConnection&, http::Handoff, HandoffTimeouts) __asm__(
    "__wrap__ZN8oncegate8upstream8hand_offERNS0_16PooledConnectionENS_4http7HandoffENS0_15HandoffTimeoutsE");
// clang-format on

Task<HandoffResult> skip_handoff() { co_return HandoffResult::ready; }

Task<HandoffResult> faulty_hand_off(PooledConnection& connection, http::Handoff mode, HandoffTimeouts timeouts) {
    return active_fault == "handoff-skipped" ? skip_handoff() : real_hand_off(connection, mode, timeouts);
}

}  // namespace upstream

namespace store {

std::string real_encode_head(const core::StoredResponse& response) __asm__(
    "__real__ZN8oncegate5store11encode_headB5cxx11ERKNS_4core14StoredResponseE");
std::string faulty_encode_head(const core::StoredResponse& response) __asm__(
    "__wrap__ZN8oncegate5store11encode_headB5cxx11ERKNS_4core14StoredResponseE");

std::string faulty_encode_head(const core::StoredResponse& response) {
    if (active_fault != "fields-merged") return real_encode_head(response);
    auto modified = response;
    modified.fields = merge_repeated_fields(response.fields);
    return real_encode_head(modified);
}

const std::string& real_sql_text(Sql statement) __asm__("__real__ZN8oncegate5store8sql_textB5cxx11ENS0_3SqlE");
const std::string& faulty_sql_text(Sql statement) __asm__("__wrap__ZN8oncegate5store8sql_textB5cxx11ENS0_3SqlE");

/// Returns the text of a statement with the active bug, if that bug concerns the statement.
std::string with_fault(Sql statement, std::string text) {
    if (active_fault == "failure-stays-in-flight" && statement == Sql::mark_unknown) {
        text = replace_all(std::move(text), "state = 'unknown'", "state = 'in_flight'");
        return replace_all(std::move(text), "now_ms()", "now_ms() + 3600000");
    }
    if (active_fault == "attempt-not-counted" && statement == Sql::take_over)
        return replace_all(std::move(text), "attempt + 1", "attempt");
    if (active_fault != "stale-response-overwrites") return text;
    // Remove the fencing conditions, so the last writer overwrites the record.
    const std::string overwrite =
        "ON CONFLICT (created_ms, id) DO UPDATE SET head = excluded.head, body = excluded.body";
    if (statement == Sql::complete) {
        return "WITH finished AS (UPDATE records SET state = $4::record_state, cause = $5, note = $6, "
               "chunks = $7, body_bytes = $8, completed_ms = now_ms(), "
               "expires_ms = expiry_when_finished(created_ms, now_ms(), ttl_ms) WHERE id = $1 RETURNING *), "
               "stored AS (INSERT INTO responses SELECT created_ms, id, $9, $10 FROM finished WHERE $9 IS NOT NULL " +
               overwrite + ") SELECT id FROM finished";
    }
    text = replace_all(std::move(text), "WHERE head IS NOT NULL", "WHERE head IS NOT NULL " + overwrite);
    return replace_all(std::move(text),
                       "matches_token(r.owner, r.attempt, c.owner, c.attempt) AND is_open(r.state) IS TRUE", "true");
}

const std::string& faulty_sql_text(Sql statement) {
    static const auto texts = [] {
        std::map<Sql, std::string> all;
        for (const auto& file : sql_files())
            all.emplace(file.statement, with_fault(file.statement, real_sql_text(file.statement)));
        return all;
    }();
    return texts.at(statement);
}

}  // namespace store
}  // namespace oncegate
