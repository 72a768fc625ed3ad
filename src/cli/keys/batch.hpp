#pragma once
// Confirms and applies one change to many listed records. It calls the single-record endpoint for each record with a
// precondition, so the guards and the audit entries are those of a single change.

#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <functional>
#include <iosfwd>
#include <string>
#include <string_view>
#include <vector>

#include "cli/admin_client.hpp"
#include "cli/commands.hpp"
#include "cli/keys/api.hpp"

namespace oncegate::cli {

struct Batch {
    std::string_view action;     ///< The name of the subcommand and the endpoint, such as "release".
    std::string_view result;     ///< Describes a changed record, such as "released".
    boost::json::array records;  ///< As the admin API has listed them.
    /// For a resolution, one JSON object for each record, with the members of its response.
    std::vector<std::string> responses{};
    std::string period{};  ///< For a resolution, a text that ends the confirmation value and fixes the searched period.
};

/// Returns the member `order` of a record that has a stored request, or null if that request is not ordered.
const boost::json::object* order_of(const boost::json::value& record);

/// Returns the `if` member that restricts a change to the record as it was listed.
boost::json::object precondition_of(const boost::json::object& record);

/// Returns the value for --confirm: the number of records, and a digest of the batch. A count alone would also confirm
/// a different set of the same size.
std::string confirmation_value(const Batch& batch);

/// Returns the result of a dry run for --json. `command` applies the batch, and is empty if there are no records.
boost::json::object dry_run_json(const Batch& batch, const std::string& command);

/// Returns the last lines of a dry run, which show `command`.
std::string dry_run_advice(const KeysOptions& options, const Batch& batch, const std::string& command);

/// Throws BadInput unless the operator confirms the batch, with --confirm or at a prompt after the output of
/// `describe`.
void require_confirmation(const KeysOptions& options, const Batch& batch,
                          const std::function<void(std::ostream&)>& describe);

struct BatchResult {
    ExitCode exit_code = exit_ok;  ///< exit_ok only if every record was changed.
    boost::json::object summary;   ///< For --json.
    std::string text;              ///< The summary as a line of text.
};

/// Changes the records, and prints the result of each to standard error. It does not throw if a change fails.
BatchResult apply_batch(const AdminClient& admin, const KeysOptions& options, const Batch& batch);

}  // namespace oncegate::cli
