#pragma once
// Computes the canonical digest of a JSON text in one call.

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/json/canonical_hash.hpp"
#include "base/json/document.hpp"

namespace oncegate::base {

/// Returns the canonical digest of `json`, excluding the values at the pointers in `ignore` (see JsonDigest). Returns
/// nullopt if parsing fails or the root value is ignored.
inline std::optional<Digest> json_digest(std::string_view json, const std::vector<std::string>& ignore = {}) {
    const auto document = JsonDocument::read(json);
    if (!document) return std::nullopt;
    return JsonDigest(*document, ignore).at("");
}

}  // namespace oncegate::base
