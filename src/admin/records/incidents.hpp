#pragma once
// Groups unknown outcomes by cause and period. A group is no evidence of whether its requests were executed.

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "core/record/cause.hpp"

namespace oncegate::admin {

/// The members of an `unknown` record that grouping needs. See core::Record.
struct UnknownOutcome {
    std::string route;
    core::Cause cause;
    std::int64_t created_ms = 0;
    std::int64_t lease_until_ms = 0;
    std::uint32_t attempt = 1;
    bool has_operation_id = false;
    std::int64_t expires_ms = 0;
    std::string instance{};
};

struct Incident {
    std::string route;  ///< The result of RecordRoutes::name_of().
    core::Cause cause;
    std::int64_t since_ms = 0;  ///< The earliest creation time.
    std::int64_t until_ms = 0;  ///< The end of the range of creation times, exclusive.
    std::size_t count = 0;
    /// The median time from the claim to the failure of first attempts, or nullopt if no record shows it.
    std::optional<std::int64_t> median_ms{};
    bool has_receipts = true;     ///< Every record has an operation ID.
    std::int64_t expires_ms = 0;  ///< The earliest expiry time.
    /// The number of records for each value of UnknownOutcome::instance.
    std::map<std::string, std::size_t> instances{};
};

/// Groups outcomes that have the same route and cause. A gap of more than a minute between creation times starts a new
/// group. Returns the largest group first, and the newest first among groups of equal size.
std::vector<Incident> group_incidents(std::vector<UnknownOutcome> outcomes);

/// Returns a line such as "196 keys: 503 after 1.0 s from app". `upstream` is empty if it is not known.
std::string incident_summary(const Incident& incident, std::string_view upstream);

/// Returns advice for the operator on `cause`.
std::string_view incident_remedy(const core::Cause& cause);

/// The advice for a group with Incident::has_receipts, whatever its cause.
inline constexpr std::string_view receipts_remedy =
    "They use receipts, so the next retry resolves each one. An operator is needed only if a retry is refused or the "
    "background retries have run out. A release does not delete a receipt.";

}  // namespace oncegate::admin
