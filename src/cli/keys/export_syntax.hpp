#pragma once
// Explains why a line of an export is not JSON.

#include <string>
#include <string_view>

namespace oncegate::cli {

inline constexpr std::string_view sample_export_line =
    R"({"match": 1042, "time": "2026-01-31T12:00:00Z", "exported": "2026-01-31T13:00:00Z", "status": 201, )"
    R"("json": {"id": "pay_17"}})";

/// Returns the likely cause and its remedy. `line` is a part of `file`.
std::string syntax_advice(std::string_view line, std::string_view file);

}  // namespace oncegate::cli
