#pragma once
// UTF-8 validation (RFC 3629).

#include <string_view>

namespace oncegate::base {

/// Returns true if `text` is valid UTF-8. Overlong forms, surrogates and code points above U+10FFFF are invalid.
bool is_utf8(std::string_view text);

}  // namespace oncegate::base
