#pragma once
// Reads the file of `keys resolve --from`, in which a service lists the operations that it has executed.

#include <cstddef>
#include <string>
#include <string_view>
#include <unordered_map>

namespace oncegate::cli {

struct ExportLine {
    std::size_t number = 0;  ///< The first line with this `match`, counted from 1.
    std::size_t count = 0;   ///< The number of such lines.
    std::string response;    ///< The members of the resolution in the first line, as a JSON object.
};

/// The lines of an export, by the match_text() of their `match`.
using ExportLines = std::unordered_map<std::string, ExportLine>;

struct ServiceExport {
    ExportLines lines;
    std::string written_at;  ///< The file's modification time, in the format of a record's times.
};

/// Returns the form in which a label and a `match` are compared. Only a UUID changes, to lower case.
std::string match_text(std::string_view value);

/// Reads and validates the whole file. Throws BadInput, which names the first invalid line.
ServiceExport read_service_export(const std::string& path);

}  // namespace oncegate::cli
