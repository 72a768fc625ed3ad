// Faults that are put into the program on purpose, to see that the chaos checker finds them: each breaks one promise,
// in a way that such programs are known to break it. The linker puts the functions below in the place of those they are
// named after
// (--wrap, see chaos_tests.cmake), so that the program's own sources know nothing of this. The environment variable
// ONCEGATE_FAULT chooses one by name; without it the program is as it should be.

#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <iostream>
#include <string>
#include <string_view>
#include <utility>

#include "core/policy/presets.hpp"
#include "core/record/classify.hpp"
#include "core/record/decide.hpp"
#include "core/record/scope.hpp"
#include "idempotency/lease_renewer.hpp"
#include "store/postgres/sql/fragments.hpp"
#include "store/record_codec.hpp"

#ifndef ONCEGATE_FAULT
#define ONCEGATE_FAULT ""
#endif

namespace oncegate {
namespace {

constexpr std::array<std::string_view, 10> names{
    "expired-lease-runs-again",  // the key of an owner that died is taken for free
    "unknown-is-free",           // an answer that never came is taken for a request that never arrived
    "stale-answer-overwrites",   // who lost the key to another attempt still records its answer
    "attempt-not-counted",       // the upstream cannot tell the second attempt from the first
    "woken-owner-sends",         // who was stopped for longer than its lease goes on as if nothing had happened
    "scope-forgotten",           // the record is found by its key alone
    "fields-merged",             // repeated header fields are recorded as one
    "failure-stays-in-flight",   // a failed attempt does not let go of its key
    "store-down-passes",         // requests go through unprotected while the store is away
    "descriptors-leak",          // one each request
};

std::string_view choose() {
    const char* asked = std::getenv("ONCEGATE_FAULT");
    const std::string_view name = asked != nullptr ? asked : ONCEGATE_FAULT;
    if (name.empty()) return {};
    const auto* known = std::find(names.begin(), names.end(), name);
    if (known == names.end()) {
        std::cerr << "no such fault: " << name << '\n';
        std::exit(2);
    }
    std::cerr << "this program is faulty on purpose: " << name << '\n';
    return *known;
}

const std::string_view chosen = choose();

std::string replaced(std::string text, std::string_view from, std::string_view to) {
    for (auto at = text.find(from); at != std::string::npos; at = text.find(from, at + to.size()))
        text.replace(at, from.size(), to);
    return text;
}

http::Fields merged(const http::Fields& fields) {
    http::Fields out;
    for (const auto field : fields) {
        if (!out.find(field.name)) out.add(field.name, fields.combined(field.name).value_or(std::string()));
    }
    return out;
}

}  // namespace

namespace core {

Action right_decide(const Policy& policy, const Record* standing, const DecisionInput& facts) __asm__(
    "__real__ZN8oncegate4core6decideERKNS0_6PolicyEPKNS0_6RecordERKNS0_13DecisionInputE");
Action wrong_decide(const Policy& policy, const Record* standing, const DecisionInput& facts) __asm__(
    "__wrap__ZN8oncegate4core6decideERKNS0_6PolicyEPKNS0_6RecordERKNS0_13DecisionInputE");

Action wrong_decide(const Policy& policy, const Record* standing, const DecisionInput& facts) {
    const bool abandoned = standing != nullptr && standing->state == State::unknown &&
                           standing->reason.find("lease passed") != std::string::npos;
    if (abandoned && chosen == "expired-lease-runs-again") return TakeOver{};
    return right_decide(policy, standing, facts);
}

Disposition right_classify(const Policy& policy, const UpstreamOutcome& outcome, std::uint32_t attempt) __asm__(
    "__real__ZN8oncegate4core8classifyERKNS0_6PolicyERKSt7variantIJNS0_7FailureENS0_16UpstreamResponseEEEj");
Disposition wrong_classify(const Policy& policy, const UpstreamOutcome& outcome, std::uint32_t attempt) __asm__(
    "__wrap__ZN8oncegate4core8classifyERKNS0_6PolicyERKSt7variantIJNS0_7FailureENS0_16UpstreamResponseEEEj");

Disposition wrong_classify(const Policy& policy, const UpstreamOutcome& outcome, std::uint32_t attempt) {
    const auto verdict = right_classify(policy, outcome, attempt);
    if (verdict == Disposition::unknown && chosen == "unknown-is-free") return Disposition::release;
    if (chosen == "descriptors-leak" && ::dup(STDERR_FILENO) < 0) std::abort();
    return verdict;
}

// The names are not to be broken.
// clang-format off
RecordId right_identify(const std::vector<ScopeValue>& scope, std::string_view key) __asm__(
    "__real__ZN8oncegate4core14make_record_idERKSt6vectorINS0_10ScopeValueESaIS2_EESt17basic_string_viewIcSt11char_traitsIcEE");
RecordId wrong_identify(const std::vector<ScopeValue>& scope, std::string_view key) __asm__(
    "__wrap__ZN8oncegate4core14make_record_idERKSt6vectorINS0_10ScopeValueESaIS2_EESt17basic_string_viewIcSt11char_traitsIcEE");
// clang-format on

RecordId wrong_identify(const std::vector<ScopeValue>& scope, std::string_view key) {
    return right_identify(chosen == "scope-forgotten" ? std::vector<ScopeValue>() : scope, key);
}

std::optional<Policy> right_preset(std::string_view name) __asm__(
    "__real__ZN8oncegate4core6presetESt17basic_string_viewIcSt11char_traitsIcEE");
std::optional<Policy> wrong_preset(std::string_view name) __asm__(
    "__wrap__ZN8oncegate4core6presetESt17basic_string_viewIcSt11char_traitsIcEE");

std::optional<Policy> wrong_preset(std::string_view name) {
    auto policy = right_preset(name);
    if (policy && chosen == "store-down-passes") policy->store_down = StoreDown::pass;
    return policy;
}

}  // namespace core

namespace idempotency {

bool right_stands(const LeaseRenewer* keeper,
                  std::uint64_t number) __asm__("__real__ZNK8oncegate11idempotency12LeaseRenewer8is_validEm");
bool wrong_stands(const LeaseRenewer* keeper,
                  std::uint64_t number) __asm__("__wrap__ZNK8oncegate11idempotency12LeaseRenewer8is_validEm");

bool wrong_stands(const LeaseRenewer* keeper, std::uint64_t number) {
    return chosen == "woken-owner-sends" || right_stands(keeper, number);
}

}  // namespace idempotency

namespace store {

std::string right_encode_head(const core::StoredResponse& response) __asm__(
    "__real__ZN8oncegate5store11encode_headB5cxx11ERKNS_4core14StoredResponseE");
std::string wrong_encode_head(const core::StoredResponse& response) __asm__(
    "__wrap__ZN8oncegate5store11encode_headB5cxx11ERKNS_4core14StoredResponseE");

std::string wrong_encode_head(const core::StoredResponse& response) {
    if (chosen != "fields-merged") return right_encode_head(response);
    auto poorer = response;
    poorer.fields = merged(response.fields);
    return right_encode_head(poorer);
}

std::string right_mark_unknown_sql(const PgSql& sql, PartitionId slot) __asm__(
    "__real__ZN8oncegate5store16mark_unknown_sqlB5cxx11ERKNS0_5PgSqlEi");
std::string wrong_mark_unknown_sql(const PgSql& sql, PartitionId slot) __asm__(
    "__wrap__ZN8oncegate5store16mark_unknown_sqlB5cxx11ERKNS0_5PgSqlEi");

std::string wrong_mark_unknown_sql(const PgSql& sql, PartitionId slot) {
    auto text = right_mark_unknown_sql(sql, slot);
    if (chosen != "failure-stays-in-flight") return text;
    return replaced(std::move(text), "state = 1, reason = h.reason, lease_until = h.now",
                    "state = 0, lease_until = h.now + interval '1 hour'");
}

std::string right_take_sql(const PgSql& sql, PartitionId slot, WithRequest beside) __asm__(
    "__real__ZN8oncegate5store8take_sqlB5cxx11ERKNS0_5PgSqlEiNS0_11WithRequestE");
std::string wrong_take_sql(const PgSql& sql, PartitionId slot, WithRequest beside) __asm__(
    "__wrap__ZN8oncegate5store8take_sqlB5cxx11ERKNS0_5PgSqlEiNS0_11WithRequestE");

std::string wrong_take_sql(const PgSql& sql, PartitionId slot, WithRequest beside) {
    auto text = right_take_sql(sql, slot, beside);
    return chosen == "attempt-not-counted" ? replaced(std::move(text), ".attempt + 1", ".attempt") : text;
}

std::string right_complete_sql(const PgSql& sql, PartitionId slot, WithRequest beside) __asm__(
    "__real__ZN8oncegate5store12complete_sqlB5cxx11ERKNS0_5PgSqlEiNS0_11WithRequestE");
std::string wrong_complete_sql(const PgSql& sql, PartitionId slot, WithRequest beside) __asm__(
    "__wrap__ZN8oncegate5store12complete_sqlB5cxx11ERKNS0_5PgSqlEiNS0_11WithRequestE");

std::string wrong_complete_sql(const PgSql& sql, PartitionId slot, WithRequest beside) {
    auto text = right_complete_sql(sql, slot, beside);
    if (chosen != "stale-answer-overwrites") return text;
    // The record is found by its id alone, and then belongs to whoever came last.
    text = replaced(std::move(text), "r.owner = n.owner AND (n.attempt = 0 OR r.attempt = n.attempt) AND ", "");
    text = replaced(std::move(text), "r.state IN (0, 1)", "r.state IN (0, 1, 2)");
    text = replaced(std::move(text), ", ($4::int2[])[n.place] AS state",
                    ", n.owner AS latest, ($4::int2[])[n.place] AS state");
    return replaced(std::move(text), " r SET state = h.state,", " r SET owner = h.latest, state = h.state,");
}

}  // namespace store
}  // namespace oncegate
