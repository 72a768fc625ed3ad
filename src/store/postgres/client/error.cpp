#include "store/postgres/client/error.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "base/text/ascii.hpp"
#include "store/migrations.hpp"

namespace oncegate::store {
namespace {

// The SQLSTATE codes are listed in Appendix A of the PostgreSQL manual.
constexpr std::array<std::string_view, 2> conflict_states = {"40001", "40P01"};
constexpr std::array<std::string_view, 2> prepared_statement_states = {"26000", "42P05"};
constexpr std::array<std::string_view, 6> unavailable_states = {"57P01", "57P02", "57P03", "57P04", "57P05", "25006"};
constexpr std::array<std::string_view, 3> timeout_states = {"57014", "55P03", "25P03"};
constexpr std::array<std::string_view, 6> missing_object_states = {"3F000", "42P01", "42703",
                                                                   "42P10", "42883", "42704"};
/// A column has another type, the server lacks a feature, or checked_now_ms() failed.
constexpr std::array<std::string_view, 3> format_states = {"42804", "0A000", "OG002"};

/// Returns whether the error is caused by the data of one operation: a cardinality violation (21), data exception (22),
/// constraint violation (23), check option violation (44) or exceeded limit (54).
bool is_data_error(std::string_view sqlstate) {
    const auto category = sqlstate.substr(0, 2);
    return category == "21" || category == "22" || category == "23" || category == "54" || category == "44";
}

/// Removes the quoted names of hosts, users and databases from a connection error, because they can contain any text.
std::string without_names(std::string_view message) {
    std::string unquoted;
    bool is_quoted = false;
    for (const char character : message) {
        if (character == '"') is_quoted = !is_quoted;
        if (!is_quoted) unquoted.push_back(character);
    }
    return unquoted;
}

}  // namespace

bool is_statement_unusable(const PgError& error) {
    return std::ranges::contains(prepared_statement_states, error.sqlstate) || error.is_statement_outdated;
}

bool reports_missing_object(const PgError& error) {
    return std::ranges::contains(missing_object_states, error.sqlstate);
}

RecoveryAction recovery_action(const PgError& error) {
    const std::string_view sqlstate = error.sqlstate;
    if (error.maybe_committed) return RecoveryAction::fail;  // The coordinator is usable; only a worker failed.
    if (std::ranges::contains(conflict_states, sqlstate) || is_statement_unusable(error)) return RecoveryAction::retry;
    if (std::ranges::contains(unavailable_states, sqlstate) || sqlstate.starts_with("08"))
        return RecoveryAction::reconnect;
    if (is_data_error(sqlstate)) return RecoveryAction::run_individually;
    if (sqlstate == "55P03") return RecoveryAction::find_locked;
    return RecoveryAction::fail;
}

bool is_permanent_connection_error(std::string_view message) {
    // The classes are invalid authorization, an unknown database, a denied privilege or unknown setting, and an invalid
    // value. PgBouncer reports the first two as 08P01, which it also uses while its server is down.
    constexpr auto signs = std::to_array<std::string_view>(
        {":  28", ":  3D", ":  42", ":  22", "authentication failed", "no such database", "no password ", "certificate",
         "private key", "SSL was required", "invalid ", "does not exist", "unsupported startup parameter",
         "channel binding", "definition of service"});
    const auto text = without_names(message);
    return std::ranges::any_of(signs, [&](auto sign) { return text.contains(sign); });
}

bool is_connection_limit_error(std::string_view message) {
    // Poolers have no SQLSTATE for their own limits. The first text is PgBouncer's. The others are Supavisor's, whose
    // versions differ in capitalization.
    constexpr auto signs = std::to_array<std::string_view>(
        {":  53300", "no more connections allowed", "max clients reached", "max client connections reached"});
    const auto text = base::to_lower(without_names(message));
    return std::ranges::any_of(signs, [&](auto sign) { return text.contains(sign); });
}

StoreError to_store_error(const PgError& error) {
    const auto action = recovery_action(error);
    StoreError result;
    result.certainty = error.maybe_committed ? StoreError::Certainty::uncertain : StoreError::Certainty::not_applied;
    result.detail = error.message;
    if (!error.sqlstate.empty()) result.detail += fmt::format(" (SQLSTATE {})", error.sqlstate);
    if (error.sqlstate == "42501") result.detail += privileges_hint;
    const bool is_incompatible = reports_missing_object(error) ||
                                 (std::ranges::contains(format_states, error.sqlstate) && !error.is_statement_outdated);
    // If a partition lacks a table, its name selects the view in the main schema, and a write fails with 55000.
    const bool is_incomplete = is_incompatible || error.sqlstate == "55000";
    if (error.in_partition && error.sqlstate != "OG002" && is_incomplete) {
        // The shard may have just moved. One partition must not make the instance refuse the whole store.
        result.kind = error.maybe_committed ? StoreError::Kind::unreachable : StoreError::Kind::locked;
    } else if (is_incompatible) {
        result.kind = StoreError::Kind::incompatible;
        if (error.may_use_schema == false) result.detail += privileges_hint;
        if (error.may_use_schema == true)
            result.detail += fmt::format("; if the schema is lost or incomplete, {}", restore_hint);
    } else if (action == RecoveryAction::find_locked || action == RecoveryAction::retry) {
        // A conflict with another session is not an outage, however often it recurs.
        result.kind = StoreError::Kind::locked;
    } else if (std::ranges::contains(timeout_states, error.sqlstate)) {
        result.kind = StoreError::Kind::timeout;
    } else if (is_data_error(error.sqlstate)) {
        result.kind = StoreError::Kind::rejected;
    } else {
        result.kind = StoreError::Kind::unreachable;
    }
    return result;
}

}  // namespace oncegate::store
