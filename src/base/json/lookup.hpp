#pragma once
// Extracts strings and numbers from JSON request bodies.

#include <cstdint>
#include <string>
#include <string_view>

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

}  // namespace oncegate::base
