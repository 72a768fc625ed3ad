#include "base/jwt/verifier.hpp"

#include <algorithm>
#include <boost/json/array.hpp>
#include <boost/json/value.hpp>
#include <cmath>
#include <optional>

#include "base/jwt/algorithm.hpp"
#include "base/jwt/parser.hpp"
#include "base/text/encoding.hpp"

namespace oncegate::base {

namespace {

namespace json = boost::json;

constexpr const char* malformed_token = "The token is malformed";
constexpr const char* algorithm_not_allowed = "The token's signature algorithm is not allowed";
constexpr const char* invalid_signature = "The token's signature could not be verified";

struct TokenParts {
    std::string_view header;
    std::string_view payload;
    std::string_view signature;
    std::string_view signing_input;  ///< The signed part of the token: "HEADER.PAYLOAD".
};

std::optional<TokenParts> split(std::string_view token) {
    const auto first = token.find('.');
    const auto second = first == std::string_view::npos ? first : token.find('.', first + 1);
    if (second == std::string_view::npos || token.find('.', second + 1) != std::string_view::npos) return std::nullopt;
    return TokenParts{token.substr(0, first), token.substr(first + 1, second - first - 1), token.substr(second + 1),
                      token.substr(0, second)};
}

/// RFC 7515 forbids padding, but AWS load balancers send it.
Result<std::string, std::size_t> decode_part(std::string_view part) {
    if (part.size() % 4 == 0 && part.ends_with('=')) part.remove_suffix(part.ends_with("==") ? 2 : 1);
    return decode_base64(part, Base64::url);
}

std::optional<JwtObject> decode_object(std::string_view part) {
    const auto bytes = decode_part(part);
    return bytes ? parse_jwt_object(*bytes) : std::nullopt;
}

bool is_allowed(const std::vector<std::string>& allowed, std::string_view value) {
    return allowed.empty() || std::ranges::contains(allowed, value);
}

bool is_allowed(const std::vector<std::string>& allowed, const JwtAlgorithm& algorithm) {
    return allowed.empty() || std::ranges::any_of(allowed, [&](const auto& name) { return algorithm.has_name(name); });
}

/// Returns true if the key IDs are equal, or if the key or the token has no ID.
bool matches_kid(const TokenKey& key, const std::optional<std::string_view>& kid) {
    return !kid || key.kid.empty() || key.kid == *kid;
}

Result<void, TokenError> check_signature(const json::object& header, const TokenParts& parts, const TokenRules& rules,
                                         const std::vector<SharedTokenKeys>& fetched) {
    const auto alg = string_member(header, "alg");
    const auto kid = string_member(header, "kid");
    if (!alg || (header.contains("kid") && !kid)) return TokenError{malformed_token};
    // The `crit` header parameter lists JWS extensions that the verifier is required to understand. This verifier
    // supports no extensions, so it must reject the token (RFC 7515, section 4.1.11).
    if (header.contains("crit")) return TokenError{"The token requires an unsupported extension"};
    const auto* algorithm = find_jwt_algorithm(*alg);
    if (algorithm == nullptr || !is_allowed(rules.algorithms, *algorithm)) return TokenError{algorithm_not_allowed};
    const auto signature = decode_part(parts.signature);
    if (!signature) return TokenError{malformed_token};
    bool has_compatible_key = false;
    bool has_named_key = false;
    const auto verifies = [&](const TokenKey& key) {
        has_named_key = has_named_key || kid == key.kid;
        if (!is_compatible(key, *algorithm)) return false;
        has_compatible_key = true;
        return matches_kid(key, kid) && verify_signature(*algorithm, key, parts.signing_input, *signature);
    };
    if (std::ranges::any_of(rules.keys, verifies)) return {};
    for (const auto& keys : fetched) {
        if (std::ranges::any_of(*keys, verifies)) return {};
    }
    return TokenError{has_compatible_key ? invalid_signature : algorithm_not_allowed, !has_named_key};
}

/// Reads a NumericDate (RFC 7519, section 2). Returns nullopt unless `value` is a finite number.
std::optional<double> numeric_date(const json::value& value) {
    if (value.is_int64()) return static_cast<double>(value.get_int64());
    if (value.is_uint64()) return static_cast<double>(value.get_uint64());
    if (!value.is_double() || !std::isfinite(value.get_double())) return std::nullopt;
    return value.get_double();
}

Result<TokenLifetime, TokenError> check_times(const json::object& claims, std::int64_t now) {
    TokenLifetime lifetime;
    const auto leeway = static_cast<double>(token_leeway_seconds);
    if (const auto* exp = claims.if_contains("exp")) {
        const auto end = numeric_date(*exp);
        if (!end) return TokenError{malformed_token};
        lifetime.end = *end + leeway;
        if (lifetime.has_ended(now)) return TokenError{.message = "The token has expired", .expired = true};
    }
    if (const auto* nbf = claims.if_contains("nbf")) {
        const auto start = numeric_date(*nbf);
        if (!start) return TokenError{malformed_token};
        lifetime.start = *start - leeway;
        if (!lifetime.has_started(now)) return TokenError{"The token is not valid yet"};
    }
    return lifetime;
}

bool has_audience(const json::object& claims, const std::vector<std::string>& audiences) {
    if (audiences.empty()) return true;
    if (const auto audience = string_member(claims, "aud")) return is_allowed(audiences, *audience);
    const auto* aud = claims.if_contains("aud");
    if (aud == nullptr || !aud->is_array()) return false;
    for (const auto& audience : aud->get_array()) {
        if (!audience.is_string()) continue;
        const auto& text = audience.get_string();
        if (is_allowed(audiences, std::string_view(text.data(), text.size()))) return true;
    }
    return false;
}

Result<void, TokenError> check_claims(const json::object& claims, const TokenRules& rules) {
    const auto issuer = string_member(claims, "iss");
    if (!rules.issuers.empty() && (!issuer || !is_allowed(rules.issuers, *issuer))) {
        return TokenError{"The token's issuer is missing or not allowed"};
    }
    if (!has_audience(claims, rules.audiences)) return TokenError{"The token's audience is missing or not allowed"};
    return {};
}

}  // namespace

std::string claimed_issuer(std::string_view token) {
    const auto parts = split(token);
    if (!parts || token.size() > max_token_bytes) return "";
    const auto claims = decode_object(parts->payload);
    return std::string(claims ? string_member(claims->members, "iss").value_or("") : "");
}

std::vector<std::string> token_algorithms() {
    std::vector<std::string> names;
    for (const auto& algorithm : jwt_algorithms()) {
        names.emplace_back(algorithm.name);
        if (!algorithm.other_name.empty()) names.emplace_back(algorithm.other_name);
    }
    return names;
}

bool can_verify(const TokenRules& rules) {
    const auto algorithms = jwt_algorithms();
    return std::any_of(rules.keys.begin(), rules.keys.end(), [&](const TokenKey& key) {
        return std::any_of(algorithms.begin(), algorithms.end(), [&](const JwtAlgorithm& algorithm) {
            return is_allowed(rules.algorithms, algorithm) && is_compatible(key, algorithm);
        });
    });
}

Result<json::object, TokenError> verify_token(std::string_view token, const TokenRules& rules, std::int64_t now,
                                              const std::vector<SharedTokenKeys>& fetched, TokenLifetime* lifetime) {
    if (token.size() > max_token_bytes) return TokenError{"The token is too long"};
    const auto parts = split(token);
    if (!parts) return TokenError{malformed_token};
    const auto header = decode_object(parts->header);
    if (!header) return TokenError{malformed_token};
    if (const auto valid = check_signature(header->members, *parts, rules, fetched); !valid) return valid.error();
    auto claims = decode_object(parts->payload);
    if (!claims) return TokenError{malformed_token};
    const auto times = check_times(claims->members, now);
    if (!times) return times.error();
    if (const auto valid = check_claims(claims->members, rules); !valid) return valid.error();
    if (lifetime != nullptr) *lifetime = *times;
    for (const auto& [name, text] : claims->inexact) claims->members[name] = text;
    return std::move(claims->members);
}

}  // namespace oncegate::base
