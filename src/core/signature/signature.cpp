#include "core/signature/signature.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"
#include "http/routing/connection_options.hpp"

namespace oncegate::core {

namespace {

using SignedPayload = std::vector<std::string_view>;

/// Returns the elements of the signature header that start with `prefix`, without the prefix.
std::vector<std::string_view> signature_elements(const SignatureRule& rule, const http::Fields& fields,
                                                 std::string_view prefix) {
    std::vector<std::string_view> elements;
    for (auto rest = fields.find(rule.header).value_or(""); !rest.empty();) {
        // A header value cannot contain a newline, so a header that is not a list has one element.
        const auto element = base::trim_ows(base::take_until(rest, rule.separator.empty() ? '\n' : rule.separator[0]));
        if (element.starts_with(prefix)) elements.push_back(element.substr(prefix.size()));
    }
    return elements;
}

/// Returns the timestamp as it was sent, or an empty string if it is missing or repeated.
std::string_view signed_timestamp(const SignatureRule& rule, const http::Fields& fields) {
    if (!rule.timestamp_header.empty()) return fields.find(rule.timestamp_header).value_or("");
    const auto elements = signature_elements(rule, fields, rule.timestamp_prefix);
    return elements.size() == 1 ? elements.front() : std::string_view();
}

SignedPayload signed_payload(const SignatureRule& rule, const http::Fields& fields, std::string_view timestamp,
                             std::string_view body) {
    SignedPayload payload;
    for (const auto& part : rule.payload) {
        switch (part.kind) {
            case PayloadPart::Kind::literal: payload.emplace_back(part.text); break;
            case PayloadPart::Kind::body: payload.push_back(body); break;
            case PayloadPart::Kind::timestamp: payload.push_back(timestamp); break;
            case PayloadPart::Kind::header: payload.push_back(fields.find(part.text).value_or("")); break;
        }
    }
    return payload;
}

std::string compute_signature(const SignatureRule& rule, std::string_view secret, const SignedPayload& payload) {
    const auto mac = base::hmac(rule.algorithm, secret, payload);
    if (rule.encoding == SignatureRule::Encoding::base64) return base::encode_base64(mac);
    return base::to_hex({reinterpret_cast<const std::uint8_t*>(mac.data()), mac.size()});
}

/// Returns the first secret with which one of the request's signatures was made, or null.
const std::string* find_signing_secret(const SignatureRule& rule, const std::vector<std::string>& secrets,
                                       const http::Fields& fields, const SignedPayload& payload) {
    const bool ignore_case = rule.is_custom() && rule.encoding == SignatureRule::Encoding::hex;
    const auto signatures = signature_elements(rule, fields, rule.prefix);
    for (const auto& secret : secrets) {
        const auto expected = compute_signature(rule, secret, payload);
        for (const auto sent : signatures) {
            if (base::equal_in_constant_time(expected, ignore_case ? base::to_lower(sent) : std::string(sent)))
                return &secret;
        }
    }
    return nullptr;
}

}  // namespace

Result<void, Error> check_signature_headers(const SignatureRule& rule, const http::Fields& fields,
                                            std::chrono::sys_seconds now) {
    if (signature_elements(rule, fields, rule.prefix).empty())
        return Error{fmt::format("The request has no supported signature in the {} header.", rule.header)};

    // The upstream must receive exactly the values that were verified.
    std::vector<std::string_view> names{rule.header};
    if (!rule.timestamp_header.empty()) names.emplace_back(rule.timestamp_header);
    for (const auto& part : rule.payload) {
        if (part.kind == PayloadPart::Kind::header) names.emplace_back(part.text);
    }
    const http::ConnectionOptions options(fields);
    for (const auto name : names) {
        const auto lines = std::count_if(fields.begin(), fields.end(),
                                         [&](const auto& field) { return base::cgi_name_equals(field.name, name); });
        if (lines > 1 || options.nominates(name))
            return Error{fmt::format("The {} header must not be repeated or listed in Connection.", name)};
    }

    if (!rule.signs_timestamp()) return {};
    const auto timestamp = base::parse_integer<std::uint32_t>(signed_timestamp(rule, fields));
    if (!timestamp) return Error{"The signature timestamp is missing or is not a Unix time in seconds."};
    if (std::chrono::abs(now.time_since_epoch() - std::chrono::seconds(*timestamp)) > rule.tolerance)
        return Error{"The signature timestamp is too far from the current time."};
    return {};
}

Result<base::Digest, Error> verify_signature(const SignatureRule& rule, const std::vector<std::string>& secrets,
                                             const http::Fields& fields, std::string_view body,
                                             std::chrono::sys_seconds now) {
    if (const auto checked = check_signature_headers(rule, fields, now); !checked) return checked.error();
    const auto payload = signed_payload(rule, fields, signed_timestamp(rule, fields), body);
    if (find_signing_secret(rule, secrets, fields, payload) == nullptr)
        return Error{fmt::format("The signature in the {} header does not match the request.", rule.header)};
    base::Sha256 hash;
    for (const auto part : signed_payload(rule, fields, "", body)) hash.update(part);
    return hash.finish();
}

void renew_signature(const SignatureRule& rule, const std::vector<std::string>& secrets, http::Fields& fields,
                     std::string_view body, std::chrono::sys_seconds now) {
    const auto timestamp = std::to_string(now.time_since_epoch().count());
    const auto payload = signed_payload(rule, fields, timestamp, body);
    const auto original = signed_payload(rule, fields, signed_timestamp(rule, fields), body);
    const auto* preferred = find_signing_secret(rule, secrets, fields, original);
    if (preferred != nullptr && rule.separator.empty() && !rule.signs_timestamp()) return;
    if (preferred == nullptr) preferred = &secrets.front();
    auto value = rule.timestamp_prefix.empty() ? std::string() : rule.timestamp_prefix + timestamp + rule.separator;
    for (const auto& secret : secrets) {
        if (&secret != preferred && !rule.separator.empty())
            value += rule.prefix + compute_signature(rule, secret, payload) + rule.separator;
    }
    // Paddle's library checks only the last signature.
    value += rule.prefix + compute_signature(rule, *preferred, payload);
    fields.set(rule.header, value);
    if (!rule.timestamp_header.empty()) fields.set(rule.timestamp_header, timestamp);
}

}  // namespace oncegate::core
