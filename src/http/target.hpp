#pragma once
// Methods and request targets.

#include <array>
#include <optional>
#include <span>

#include "http/message.hpp"

namespace oncegate::http {

/// The methods of RFC 9110, and PATCH.
inline constexpr std::array<std::string_view, 9> common_methods{"GET",    "POST",    "HEAD",  "PUT",    "PATCH",
                                                                "DELETE", "OPTIONS", "TRACE", "CONNECT"};

/// Returns the method in `known` that differs from `method` only in case, or an empty view if there is none or `method`
/// itself is known. Methods are case-sensitive (RFC 9110, section 9.1), but many servers treat `patch` as PATCH, which
/// would bypass a policy.
std::string_view find_miscased_method(std::string_view method, std::span<const std::string> known);

/// Returns the authority of an absolute http or https URI, or nullopt for any other target.
std::optional<std::string_view> target_authority(std::string_view target);

/// Returns the authority of an absolute target, or else the Host field, or else an empty view (RFC 9112,
/// section 3.2.2).
std::string_view effective_host(const RequestHead& head);

struct TargetParts {
    std::string_view path;
    std::string_view query;  ///< includes the leading '?'; empty if the target has no query
};
/// Splits a target without decoding it.
TargetParts split_target(std::string_view target);

}  // namespace oncegate::http
