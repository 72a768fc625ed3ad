#include "core/signature/rule.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"

namespace oncegate::core {

namespace {

using Encoding = SignatureRule::Encoding;

std::optional<std::string> decode_secret(Encoding encoding, std::string_view text) {
    if (encoding == Encoding::text) return std::string(text);
    constexpr std::string_view prefix = "whsec_";
    if (text.starts_with(prefix)) text.remove_prefix(prefix.size());
    if (encoding == Encoding::base64) {
        auto decoded = base::decode_base64(text);
        return decoded ? std::optional(std::move(*decoded)) : std::nullopt;
    }
    std::string bytes;
    for (; base::hex_byte(text) >= 0; text.remove_prefix(2)) bytes += static_cast<char>(base::hex_byte(text));
    if (!text.empty()) return std::nullopt;
    return bytes;
}

bool signs_header(const SignatureRule& rule, std::string_view name) {
    return std::ranges::any_of(rule.payload, [&](const PayloadPart& part) {
        return part.kind == PayloadPart::Kind::header && base::iequals(part.text, name);
    });
}

}  // namespace

bool SignatureRule::signs_timestamp() const {
    return std::ranges::contains(payload, PayloadPart::Kind::timestamp, &PayloadPart::kind);
}

const std::vector<SignatureRule>& signature_schemes() {
    using Kind = KeyLocation::Kind;
    const auto parse = [](std::string_view text) { return *parse_payload_template(text); };
    const auto standard_webhooks = [&](const char* scheme, const std::string& header_prefix) {
        return SignatureRule{.scheme = scheme,
                             .header = header_prefix + "signature",
                             .separator = " ",
                             .prefix = "v1,",
                             .encoding = Encoding::base64,
                             .secret_encoding = Encoding::base64,
                             .timestamp_header = header_prefix + "timestamp",
                             .payload = parse("{header:" + header_prefix + "id}.{timestamp}.{body}"),
                             .event_id = KeyLocation{Kind::header, header_prefix + "id"}};
    };
    static const std::vector<SignatureRule> schemes{
        standard_webhooks("standard-webhooks", "webhook-"),
        standard_webhooks("svix", "svix-"),
        {.scheme = "stripe",
         .header = "Stripe-Signature",
         .separator = ",",
         .prefix = "v1=",
         .timestamp_prefix = "t=",
         .payload = parse("{timestamp}.{body}"),
         .event_id = KeyLocation{Kind::json, "/id"}},
        {.scheme = "paddle",
         .header = "Paddle-Signature",
         .separator = ";",
         .prefix = "h1=",
         .timestamp_prefix = "ts=",
         .payload = parse("{timestamp}:{body}"),
         .event_id = KeyLocation{Kind::json, "/event_id"}},
        {.scheme = "slack",
         .header = "X-Slack-Signature",
         .prefix = "v0=",
         .timestamp_header = "X-Slack-Request-Timestamp",
         .payload = parse("v0:{timestamp}:{body}"),
         .event_id = KeyLocation{Kind::json, "/event_id"}},
        {.scheme = "github",
         .header = "X-Hub-Signature-256",
         .prefix = "sha256=",
         .event_id = KeyLocation{Kind::header, "X-GitHub-Delivery"}},
        // X-Shopify-Event-Id is not unique, because one action has the same value in all of its topics.
        {.scheme = "shopify",
         .header = "X-Shopify-Hmac-Sha256",
         .encoding = Encoding::base64,
         .event_id = KeyLocation{Kind::header, "X-Shopify-Webhook-Id"}},
        {.scheme = "hmac"}};
    return schemes;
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
        if (!text.contains('}')) return Error{"a placeholder is missing its closing brace"};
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

Result<std::vector<std::string>, Error> parse_signature_secrets(const SignatureRule& rule, std::string_view content) {
    constexpr std::size_t max_secrets = 16;  // The body of a forged request is hashed once per secret.
    std::vector<std::string> keys;
    for (std::size_t number = 1; !content.empty(); ++number) {
        auto line = base::take_until(content, '\n');
        if (line.ends_with('\r')) line.remove_suffix(1);
        line = base::trim_ows(line);
        if (line.empty() || line.starts_with('#')) continue;
        auto key = decode_secret(rule.secret_encoding, line);
        if (!key || key->empty()) {
            return Error{fmt::format("line {} is not a {} secret, optionally with the prefix whsec_", number,
                                     rule.secret_encoding == Encoding::hex ? "hexadecimal" : "Base64")};
        }
        keys.push_back(std::move(*key));
    }
    if (keys.empty()) return Error{"the file contains no secret; lines that start with '#' are comments"};
    if (keys.size() > max_secrets) return Error{fmt::format("the file contains more than {} secrets", max_secrets)};
    return keys;
}

bool signs_key(const SignatureRule& rule, const KeyRule& key) {
    // Content-Type and Content-Encoding are not signed, but a request in which they may hide the key is rejected.
    const auto is_signed = [&](const KeyLocation& location) {
        return location.kind == KeyLocation::Kind::header ? signs_header(rule, location.name)
                                                          : location.kind != KeyLocation::Kind::query;
    };
    return std::ranges::all_of(key.from, [&](const auto& all) { return std::ranges::all_of(all, is_signed); });
}

bool signs_scope(const SignatureRule& rule, const std::vector<ScopePart>& scope) {
    using Kind = ScopePart::Kind;
    return std::ranges::all_of(scope, [&](const ScopePart& part) {
        return part.kind == Kind::route || part.kind == Kind::jwt || part.kind == Kind::auth ||
               part.kind == Kind::client_cert || (part.kind == Kind::header && signs_header(rule, part.name));
    });
}

}  // namespace oncegate::core
