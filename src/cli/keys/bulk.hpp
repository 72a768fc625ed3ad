#pragma once
// `keys release` and `keys redeliver` with a filter. The command lists the matching records, which is the preview, and
// changes them as a Batch.

#include <cstdint>

#include "base/enum_names.hpp"
#include "cli/admin_client.hpp"
#include "cli/commands.hpp"
#include "cli/keys/api.hpp"

namespace oncegate::cli {

BOOST_DEFINE_FIXED_ENUM_CLASS(BulkAction, std::uint8_t, release, redeliver);

/// Previews the change and, if it is confirmed, applies it. Returns exit_ok after a dry run or if every record was
/// changed. Throws BadInput or AdminUnreachable only before the first change.
ExitCode change_matching_records(const AdminClient& admin, const KeysOptions& options, BulkAction action);

/// Returns the `if` member that restricts a change to `record`, which is a response of the admin API. Throws BadInput
/// if the record does not match `filter`.
boost::json::object require_match(const AdminClient& admin, const boost::json::object& record, KeysFilter filter);

/// Prints the largest groups of unknown outcomes that match the filter to standard error, each with the command that
/// previews its release. A failure of the admin API is printed instead of thrown.
void print_incidents(const AdminClient& admin, const KeysOptions& options);

}  // namespace oncegate::cli
