#pragma once
// Decides which labels the access log and the audit events show. A label can be personal data, and a log outlasts the
// erasure of its record, so labels are logged only with `log.keys: plain`.

#include <string_view>
#include <utility>
#include <vector>

#include "config/config.hpp"
#include "core/record/summary.hpp"

namespace oncegate::telemetry {

inline bool logs_labels(const config::Log& options) { return options.keys == config::Log::Keys::plain; }

/// Returns the labels to log for a record with the stored `summary`.
inline std::vector<core::Label> logged_labels(const config::Log& options, std::string_view summary) {
    if (!logs_labels(options)) return {};
    auto decoded = core::decode_summary(summary);
    if (!decoded) return {};
    return std::move(decoded->labels);
}

}  // namespace oncegate::telemetry
