#include "core/record/caller.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <optional>

#include "base/text/ascii.hpp"
#include "base/text/base64.hpp"

namespace oncegate::core {

namespace {

/// Decodes one segment of a token. It tolerates padding and duplicate names, because the upstream may accept them.
std::optional<boost::json::object> decode_token_segment(std::string_view segment) {
    const auto text = base::decode_base64(base::take_until(segment, '='), base::Base64::url);
    if (!text) return std::nullopt;
    boost::system::error_code error;
    auto value = boost::json::parse(*text, error);
    if (error || !value.is_object()) return std::nullopt;
    return std::move(value.get_object());
}

std::optional<std::string> token_caller(std::string_view token) {
    if (std::ranges::count(token, '.') < 2 || !decode_token_segment(base::take_until(token, '.'))) return std::nullopt;
    const auto claims = decode_token_segment(base::take_until(token, '.'));
    const auto claim = [&](const char* name) {
        const auto* value = claims ? claims->if_contains(name) : nullptr;
        if (value == nullptr) return std::string();
        return value->is_string() ? std::string(value->get_string()) : boost::json::serialize(*value);
    };
    return fmt::format("jwt:{}#{}", claim("iss"), claim("sub"));
}

/// Finds the signer in the parameters of AWS SigV4, Digest, Hawk, HTTP Signatures or OAuth 1.0.
std::optional<std::string_view> signer_id(std::string_view parameters) {
    while (!parameters.empty()) {
        auto value = base::take_until(parameters, ',');
        const auto name = base::trim_ows(base::take_until(value, '='));
        value = base::trim_ows(value);
        if (value.empty()) continue;
        if (base::consume(value, '"')) value = base::take_until(value, '"');
        // In SigV4, the date of the signature follows the access key ID.
        if (base::iequals(name, "Credential")) return value.substr(0, value.find_first_of("/&"));
        for (const std::string_view known : {"username", "id", "keyId", "oauth_consumer_key"}) {
            if (base::iequals(name, known)) return value;
        }
    }
    return std::nullopt;
}

}  // namespace

std::string claimed_caller(std::string_view authorization) {
    auto rest = authorization;
    const auto scheme = base::take_while(rest, [](char c) { return c != ' ' && c != '\t'; });
    base::skip_ows(rest);
    // Some clients send a token without a scheme.
    if (auto caller = token_caller(rest.empty() ? scheme : rest)) return std::move(*caller);
    if (const auto id = signer_id(rest)) return fmt::format("{}:{}", base::to_lower(scheme), *id);
    for (const std::string_view known : {"Bearer", "Basic", "Token"}) {
        if (base::iequals(scheme, known) && !rest.empty()) return fmt::format("{} {}", known, rest);
    }
    return std::string(authorization);
}

}  // namespace oncegate::core
