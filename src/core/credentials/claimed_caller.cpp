#include "core/credentials/claimed_caller.hpp"

#include <fmt/format.h>

#include <boost/json/monotonic_resource.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>

#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"
#include "base/text/fold.hpp"

namespace oncegate::core {

namespace {

/// Decodes one segment of a token. It tolerates padding and duplicate names, because the upstream may accept them.
std::optional<boost::json::object> decode_token_segment(std::string_view segment,
                                                        boost::json::monotonic_resource& memory) {
    const auto text = base::decode_base64(base::take_until(segment, '='), base::Base64::url);
    if (!text) return std::nullopt;
    boost::system::error_code error;
    auto value = boost::json::parse(*text, error, &memory);
    if (error || !value.is_object()) return std::nullopt;
    return std::move(value.get_object());
}

std::optional<std::string> token_caller(std::string_view token) {
    if (base::count_up_to(token, '.', 2) < 2) return std::nullopt;
    constexpr std::size_t usual_bytes = 4096;
    boost::json::monotonic_resource memory(usual_bytes);
    if (!decode_token_segment(base::take_until(token, '.'), memory)) return std::nullopt;
    const auto claims = decode_token_segment(base::take_until(token, '.'), memory);
    const auto claim = [&](const char* name) {
        const auto* value = claims ? claims->if_contains(name) : nullptr;
        if (value == nullptr) return std::string();
        return value->is_string() ? std::string(value->get_string()) : boost::json::serialize(*value);
    };
    return fmt::format("jwt:{}#{}", claim("iss"), claim("sub"));
}

/// Returns the account that a signed request names, which may be empty. Returns nullopt if nothing suggests that the
/// credentials change between attempts.
std::optional<std::string_view> signer_id(std::string_view scheme, std::string_view credentials) {
    const auto is_one_of = [](std::string_view name, std::initializer_list<std::string_view> names) {
        return std::ranges::contains(names, name);
    };
    const auto scheme_name = base::letters_of(scheme);
    bool is_signed = scheme_name.contains("hmac") || scheme_name.contains("sign") || scheme_name.contains("sha") ||
                     is_one_of(scheme_name, {"negotiate", "ntlm"});
    // Parameters, as in AWS SigV4, Digest, Hawk, HTTP Signatures and OAuth 1.0.
    for (auto rest = credentials; !rest.empty();) {
        auto value = base::take_while(rest, [](char c) { return c != ',' && c != ';' && c != '&'; });
        rest.remove_prefix(rest.empty() ? 0 : 1);
        const auto name = base::letters_of(base::take_until(value, '='));
        value = base::trim_ows(value);
        if (value.empty() || value == "=") continue;  // base64 padding
        if (base::consume(value, '"')) value = base::take_until(value, '"');
        // In SigV4, the date of the signature follows the access key ID.
        if (name == "credential") return base::take_until(value, '/');
        if (name.ends_with("keyid") || is_one_of(name, {"username", "id", "oauthconsumerkey"})) return value;
        is_signed = is_signed || name.ends_with("signature") || is_one_of(name, {"sig", "sign", "mac"});
    }
    // ACCOUNT:SIGNATURE, as in Azure's SharedKey and version 2 of AWS signatures.
    const auto account = credentials.substr(0, credentials.find(':'));
    if (account.size() < credentials.size() && !account.contains("=") &&
        !is_one_of(scheme_name, {"bearer", "basic", "token"}))
        return account;
    return is_signed ? std::optional(std::string_view()) : std::nullopt;
}

/// Returns true if the name of a parameter contains "nonce", as `oauth_nonce` and `nonce_str` do.
bool has_nonce_parameter(std::string_view authorization) {
    if (!authorization.contains('=')) return false;
    const auto text = base::to_lower(authorization);
    for (std::string_view rest = text; rest.contains("nonce");) {
        rest.remove_prefix(rest.find("nonce"));
        base::take_while(rest, [](char c) { return base::is_alpha(c) || c == '_' || c == '-'; });
        base::skip_ows(rest);
        if (rest.starts_with('=')) return true;
    }
    return false;
}

}  // namespace

std::string claimed_caller(std::string_view authorization) {
    auto rest = authorization;
    const auto scheme = base::take_while(rest, [](char c) { return c != ' ' && c != '\t'; });
    base::skip_ows(rest);
    // Some clients send a token without a scheme.
    if (auto caller = token_caller(rest.empty() ? scheme : rest)) return std::move(*caller);
    if (base::is_token(scheme) && !rest.empty()) {
        if (const auto id = signer_id(scheme, rest)) return fmt::format("{}:{}", base::to_lower(scheme), *id);
    } else {
        const auto text = base::to_lower(authorization);
        for (const auto* parameter : {"signature=", "signature: ", "sig=", "sig%3d"}) {
            if (text.contains(parameter)) return "signed:";
        }
    }
    for (const std::string_view known : {"Bearer", "Basic", "Token"}) {
        if (base::iequals(scheme, known) && !rest.empty()) return fmt::format("{} {}", known, rest);
    }
    return std::string(authorization);
}

bool may_be_single_use(std::string_view authorization) {
    auto rest = authorization;
    const auto scheme = base::take_while(rest, [](char c) { return c != ' ' && c != '\t'; });
    base::skip_ows(rest);
    if (base::iequals(scheme, "Digest") || has_nonce_parameter(authorization)) return true;
    return base::count_up_to(rest, ':', 2) == 2 && signer_id(scheme, rest);
}

std::string_view issuer_path(std::string_view caller) {
    const auto issuer = caller.substr(0, caller.find('#'));
    const auto authority = is_jwt_caller(caller) ? issuer.find("://") : issuer.npos;
    const auto start = authority == issuer.npos ? issuer.npos : issuer.find('/', authority + 3);
    return start == issuer.npos || start + 1 == issuer.size() ? std::string_view() : issuer.substr(start);
}

bool is_shared_caller(std::string_view caller) {
    if (caller.starts_with("jwt:") && (caller.ends_with('#') || caller.ends_with("#null"))) return true;
    if (!caller.ends_with(':')) return false;
    const auto scheme = caller.substr(0, caller.size() - 1);
    return base::is_token(scheme) && scheme == base::to_lower(scheme);
}

}  // namespace oncegate::core
