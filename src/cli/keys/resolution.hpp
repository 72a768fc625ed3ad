#pragma once
// `keys resolve --from`, which settles blocked records or recorded errors from the service's export.
//
// The command never releases a key. An export that lacks rows, for example because of a LIMIT, would otherwise cause
// second executions.

#include "cli/admin_client.hpp"
#include "cli/commands.hpp"
#include "cli/keys/api.hpp"

namespace oncegate::cli {

/// Previews the resolution and, if it is confirmed, applies it. Returns exit_ok after a dry run, or if each compared
/// record has its line or can be released. Throws BadInput or AdminUnreachable only before the first change.
ExitCode resolve_from_export(const AdminClient& admin, const KeysOptions& options);

}  // namespace oncegate::cli
