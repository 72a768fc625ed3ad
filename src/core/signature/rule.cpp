#include "core/signature/rule.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "base/text/ascii.hpp"
#include "base/text/base64.hpp"

namespace oncegate::core {

bool SignatureRule::signs_timestamp() const {
    return std::ranges::count(payload, PayloadPart::Kind::timestamp, &PayloadPart::kind) > 0;
}

SignatureRule signature_rule(SignatureScheme scheme) {
    SignatureRule rule;
    rule.scheme = scheme;
    std::string_view payload = "{body}";
    switch (scheme) {
        case SignatureScheme::standard_webhooks:
            rule.header = "webhook-signature";
            rule.prefix = "v1,";
            rule.separator = ' ';
            rule.encoding = SignatureRule::Encoding::base64;
            rule.timestamp_header = "webhook-timestamp";
            payload = "{header:webhook-id}.{timestamp}.{body}";
            break;
        case SignatureScheme::stripe:
            rule.header = "Stripe-Signature";
            rule.prefix = "v1=";
            rule.separator = ',';
            payload = "{timestamp}.{body}";
            break;
        case SignatureScheme::github:
            rule.header = "X-Hub-Signature-256";
            rule.prefix = "sha256=";
            break;
        case SignatureScheme::shopify:
            rule.header = "X-Shopify-Hmac-Sha256";
            rule.encoding = SignatureRule::Encoding::base64;
            break;
        case SignatureScheme::hmac: break;
    }
    rule.payload = *parse_payload_template(payload);
    return rule;
}

Result<std::vector<PayloadPart>, Error> parse_payload_template(std::string_view text) {
    using Kind = PayloadPart::Kind;
    constexpr std::string_view header = "header:";
    std::vector<PayloadPart> parts;
    while (!text.empty()) {
        if (!base::consume(text, '{')) {
            parts.push_back({Kind::literal, std::string(base::take_while(text, [](char c) { return c != '{'; }))});
            continue;
        }
        if (text.find('}') == std::string_view::npos) return Error{"a placeholder is missing its closing brace"};
        const auto name = base::take_until(text, '}');
        if (name == "body" || name == "timestamp") {
            parts.push_back({name == "body" ? Kind::body : Kind::timestamp, {}});
        } else if (name.starts_with(header) && base::is_token(name.substr(header.size()))) {
            parts.push_back({Kind::header, std::string(name.substr(header.size()))});
        } else {
            return Error{fmt::format("unknown placeholder '{}'; use {{body}}, {{timestamp}} or {{header:NAME}}", name)};
        }
    }
    if (std::ranges::count(parts, Kind::body, &PayloadPart::kind) != 1) return Error{"must contain {body} once"};
    return parts;
}

std::string payload_template(const std::vector<PayloadPart>& parts) {
    std::string text;
    for (const auto& part : parts) {
        switch (part.kind) {
            case PayloadPart::Kind::literal: text += part.text; break;
            case PayloadPart::Kind::body: text += "{body}"; break;
            case PayloadPart::Kind::timestamp: text += "{timestamp}"; break;
            case PayloadPart::Kind::header: text += fmt::format("{{header:{}}}", part.text); break;
        }
    }
    return text;
}

Result<std::vector<std::string>, Error> parse_signature_secrets(SignatureScheme scheme, std::string_view content) {
    constexpr std::size_t max_secrets = 16;  // The body of a forged request is hashed once per secret.
    constexpr std::string_view prefix = "whsec_";
    constexpr std::string_view utf8_signature = "\xEF\xBB\xBF";
    if (content.starts_with(utf8_signature)) content.remove_prefix(utf8_signature.size());
    std::vector<std::string> keys;
    for (std::size_t number = 1; !content.empty(); ++number) {
        auto line = base::take_until(content, '\n');
        if (line.ends_with('\r')) line.remove_suffix(1);
        line = base::trim_ows(line);
        if (line.empty() || line.starts_with('#')) continue;
        if (scheme != SignatureScheme::standard_webhooks) {
            keys.emplace_back(line);
            continue;
        }
        auto key = base::decode_base64(line.substr(line.starts_with(prefix) ? prefix.size() : 0));
        if (!key || key->empty()) return Error{fmt::format("line {} is not a secret of the form whsec_BASE64", number)};
        keys.push_back(std::move(*key));
    }
    if (keys.empty()) return Error{"the file contains no secret; lines that start with '#' are comments"};
    if (keys.size() > max_secrets) return Error{fmt::format("the file contains more than {} secrets", max_secrets)};
    return keys;
}

bool signature_covers_identity(const SignatureRule& rule, const Policy& policy) {
    // A form field does not qualify, because the unsigned Content-Type decides how the body is parsed. Neither does a
    // header in a custom payload, because the template may not delimit it.
    // An unsigned Content-Encoding can hide a JSON member, so the member qualifies only if there is no fallback.
    const bool no_fallback = policy.key.required == KeyRule::Required::yes && policy.key.from.size() == 1;
    const auto is_signed = [&](const KeyLocation& location) {
        return (location.kind == KeyLocation::Kind::json && no_fallback) ||
               (rule.scheme == SignatureScheme::standard_webhooks && location.kind == KeyLocation::Kind::header &&
                base::iequals(location.name, "webhook-id"));
    };
    return std::ranges::all_of(policy.key.from, [&](const auto& all) { return std::ranges::all_of(all, is_signed); }) &&
           std::ranges::all_of(policy.scope, [](const ScopePart& part) { return part.kind == ScopePart::Kind::route; });
}

}  // namespace oncegate::core
