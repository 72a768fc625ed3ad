#pragma once
// Extracts strings and digests from JSON request bodies. If JsonDocument::read() rejects a body, for example because
// of a duplicate member name, the body has no digest and callers compare its raw bytes instead.

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/crypto/sha256.hpp"
#include "base/json/document.hpp"

namespace oncegate::base {

/// The result of looking up a JSON pointer (RFC 6901).
struct JsonText {
    enum class Kind : std::uint8_t {
        not_json,  ///< JsonDocument::read() rejected the input.
        absent,    ///< The pointer matches no value.
        other,     ///< The value is a Boolean, an array or an object.
        null,
        number,
        string,
    };
    Kind kind = Kind::not_json;
    std::string value;  ///< the unescaped UTF-8 text of a string, or the canonical_number() of a number
};

/// Parses `json` and looks up the value at `pointer`.
JsonText json_text_at(std::string_view json, std::string_view pointer);

/// Returns the canonical digest of `json`, excluding the values at the pointers in `ignore` (see JsonDigest). Returns
/// nullopt if parsing fails or the root value is ignored.
std::optional<Digest> json_digest(std::string_view json, const std::vector<std::string>& ignore = {});

}  // namespace oncegate::base
