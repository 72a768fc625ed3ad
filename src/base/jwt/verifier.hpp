#pragma once
// Verifies JWTs in JWS compact form (RFC 7515, 7518, 7519 and 8037). As RFC 8725 recommends, the configured keys
// determine which algorithms a token may use.

#include <boost/json/object.hpp>
#include <cstdint>
#include <limits>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/jwt/parser.hpp"
#include "base/result.hpp"

namespace oncegate::base {

/// The maximum size of a JWT. Longer tokens are rejected before parsing.
inline constexpr std::size_t max_token_bytes = 16U << 10;

/// The clock skew that is tolerated when checking a token's expiry (`exp`) and not-before (`nbf`) times.
inline constexpr std::int64_t token_leeway_seconds = 60;

struct TokenRules {
    std::vector<TokenKey> keys;
    std::vector<std::string> algorithms;  ///< Allowed `alg` values; if empty, any algorithm that a key supports.
    std::vector<std::string> issuers;     ///< Allowed `iss` values; if empty, `iss` is not checked.
    std::vector<std::string> audiences;   ///< `aud` must include one of these; if empty, `aud` is not checked.
};

/// Keys that were fetched from an identity provider.
using SharedTokenKeys = std::shared_ptr<const std::vector<TokenKey>>;

/// The period that a token's `nbf` and `exp` claims allow, including the leeway. All times are Unix times in seconds.
struct TokenLifetime {
    double start = -std::numeric_limits<double>::infinity();
    double end = std::numeric_limits<double>::infinity();

    bool has_started(std::int64_t now) const { return static_cast<double>(now) >= start; }
    bool has_ended(std::int64_t now) const { return static_cast<double>(now) >= end; }
};

struct TokenError {
    std::string message;
    bool unknown_key = false;  ///< No key verified the token or has its `kid`, so a newer key set might verify it.
    bool expired = false;      ///< The time in the `exp` claim has passed.
};

/// Returns the `iss` claim without verifying the token, or an empty string. Use it only to select verification keys.
std::string claimed_issuer(std::string_view token);

/// Returns the names of all supported algorithms, such as "HS256" and "RS256".
std::vector<std::string> token_algorithms();

/// Returns true if at least one key is compatible with an allowed algorithm.
bool can_verify(const TokenRules& rules);

/// Verifies `token` at `now` (Unix time in seconds) and returns its claims. A token without `exp` never expires.
/// Numeric claims that are not 64-bit integers are returned as strings to preserve their digits.
/// The keys in `fetched`, whose elements must not be null, are accepted in addition to `rules.keys`.
/// If `lifetime` is not null, it receives the lifetime of a valid token.
///
/// The error is a sentence for the client and never includes the token. It is printable ASCII without double quotes or
/// backslashes, so it is valid in WWW-Authenticate (RFC 6750, section 3).
Result<boost::json::object, TokenError> verify_token(std::string_view token, const TokenRules& rules, std::int64_t now,
                                                     const std::vector<SharedTokenKeys>& fetched = {},
                                                     TokenLifetime* lifetime = nullptr);

}  // namespace oncegate::base
