#pragma once
// Reads the file of `keys resolve --from`, in which a service lists the operations that it has executed.

#include <cstddef>
#include <cstdint>
#include <limits>
#include <string>
#include <vector>

#include "core/export/settlement.hpp"

namespace oncegate::cli {

/// The three vectors have one element for each line that is not blank.
struct ServiceExport {
    std::vector<core::ExportLine> lines;
    std::vector<std::size_t> numbers;    ///< The position in the file, counted from 1.
    std::vector<std::string> responses;  ///< The members of the resolution, as a JSON object.
    /// The earliest `exported` of any line. The file's own time is no evidence, because editing or copying renews it.
    std::int64_t exported_ms = std::numeric_limits<std::int64_t>::max();
};

/// Reads and validates the whole file. Throws BadInput, which names the first invalid line.
ServiceExport read_service_export(const std::string& path);

}  // namespace oncegate::cli
