#pragma once
// The key of a request: found in the places that the policy names and read by its syntax.
// Checked before any store or upstream work.

#include <chrono>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.hpp"
#include "core/key/pattern.hpp"
#include "core/key/syntax.hpp"
#include "core/policy/policy.hpp"
#include "http/message.hpp"

namespace oncegate::core {

/// Whether a key can lie in the content: read_key() needs it then.
bool reads_content(const KeyRule& rule);

/// What a request without a key gets.
enum class Keyless : std::uint8_t {
    refused,
    forwarded,
    deprecated,  ///< forwarded, but only until the date from which the key is required
};
Keyless when_missing(const KeyRule& rule, std::chrono::sys_seconds now);

/// The key of a request under `rule`; `content` is the whole body when reads_content(rule). A compound key joins its
/// parts, each length-prefixed; syntax, limits and pattern hold for each part. The first alternative whose places all
/// hold something gives the key, or the fault when that is malformed or repeated; those behind it are not looked at. Of
/// an event in the binary mode of CloudEvents, only the head is read. Read it from the head as received, before
/// hop-by-hop fields are removed.
Result<std::string, KeyError> read_key(const KeyRule& rule, const http::RequestHead& head,
                                       std::string_view content = {});

/// The parts of a compound key, in their order; a plain key alone. Views into `key`.
std::vector<std::string_view> key_parts(std::string_view key);

/// The key that these parts make: one alone is a plain key.
std::string join_key(const std::vector<std::string>& parts);

/// One raw field value, without the white space around it, by one syntax, limits of `rule` applied. Exposed for the
/// explain command and for tests.
Result<std::string, KeyError> parse_key(const KeyRule& rule, std::string_view field_value);

}  // namespace oncegate::core
