#include "config/load/signature.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "base/text/ascii.hpp"
#include "config/yaml/readers.hpp"
#include "config/yaml/section.hpp"
#include "core/policy/presets.hpp"

namespace oncegate::config {

namespace {

using core::SignatureRule;
using core::SignatureScheme;

const Choice<SignatureScheme> signature_schemes{{{"standard-webhooks", SignatureScheme::standard_webhooks},
                                                 {"stripe", SignatureScheme::stripe},
                                                 {"github", SignatureScheme::github},
                                                 {"shopify", SignatureScheme::shopify},
                                                 {"hmac", SignatureScheme::hmac}}};

void load_hmac_settings(Section& section, SignatureRule& rule, Diagnostics& errors) {
    using Encoding = SignatureRule::Encoding;
    section.read("header", rule.header, field_name);
    section.read("prefix", rule.prefix, [](const Node& node, Diagnostics& found) {
        return node.text.empty() ? text(node, found) : name(node, found);
    });
    section.read("algorithm", rule.algorithm,
                 Choice<std::string>{{{"sha1", "sha1"}, {"sha256", "sha256"}, {"sha512", "sha512"}}});
    section.read("encoding", rule.encoding, Choice<Encoding>{{{"hex", Encoding::hex}, {"base64", Encoding::base64}}});
    section.read("timestamp_header", rule.timestamp_header, field_name);
    if (base::iequals(rule.timestamp_header, rule.header))
        errors.add(*section.find("timestamp_header"), "must differ from signature.header");
    if (!rule.timestamp_header.empty()) rule.payload = *core::parse_payload_template("{timestamp}.{body}");

    const Node* node = section.find("payload");
    if (node == nullptr) return;
    auto payload = parse_scalar(*node, errors, core::parse_payload_template);
    if (!payload) return;
    rule.payload = std::move(*payload);
    if (rule.signs_timestamp() && rule.timestamp_header.empty())
        errors.add(*node, "a timestamp in the payload requires signature.timestamp_header");
    if (!rule.signs_timestamp() && !rule.timestamp_header.empty())
        errors.add(*node, "must contain {}, because an unsigned timestamp can be changed", "{timestamp}");
}

/// Returns true if a request without verified credentials cannot create a record on the route.
bool authenticates_senders(const Route& route, const core::Policy& policy) {
    using Kind = core::ScopePart::Kind;
    return route.signature || route.authorize || std::ranges::any_of(policy.scope, [](const core::ScopePart& part) {
               return !part.optional && (part.kind == Kind::jwt || part.kind == Kind::client_cert);
           });
}

/// Returns true if the signature alone identifies the caller. The `hmac` scheme can also sign the API requests of an
/// application that has many users, so it qualifies only with a preset for events.
bool receives_signed_webhooks(const Route& route, const core::Policy& policy) {
    return route.signature && (route.signature->scheme != SignatureScheme::hmac || policy.preset == "webhook" ||
                               policy.preset == "cloudevents");
}

/// A sender resends an event for days, during which its tokens or the endpoint's host name can change. Neither is
/// signed, so comparing them would also let an altered copy of an event block the genuine one.
void ignore_credentials_and_host(ResolvedPolicy& resolved) {
    using Kind = core::CredentialPart::Kind;
    auto& policy = resolved.policy;
    if (!resolved.is_explicit("credentials.ignore")) {
        policy.credentials.ignore = {
            {Kind::header, "*"}, {Kind::cookie, "*"}, {Kind::query, "*"}, {Kind::client_cert, ""}};
    }
    if (!resolved.is_explicit("fingerprint.include")) {
        std::erase_if(policy.fingerprint.include,
                      [](const core::FingerprintPart& part) { return part.kind == core::FingerprintPart::Kind::host; });
    }
}

bool requires_certificate(const Listener& listener) {
    return listener.tls && listener.tls->client_auth == base::ClientAuth::required;
}

}  // namespace

void load_signature(const Node& node, Route& route, Diagnostics& errors) {
    Section section(node, errors, "{ scheme: standard-webhooks, secret_file: FILE }");
    auto scheme = SignatureScheme::hmac;
    section.read("scheme", scheme, signature_schemes);
    auto& rule = route.signature.emplace(core::signature_rule(scheme));
    section.read("secret_file", rule.secret_file, readable_file);
    section.read("tolerance", rule.tolerance, Duration{});
    if (scheme == SignatureScheme::hmac) {
        load_hmac_settings(section, rule, errors);
    } else {
        for (const auto* key : {"header", "prefix", "algorithm", "encoding", "timestamp_header", "payload"}) {
            if (const Node* value = section.find(key)) errors.add(*value, "requires scheme: hmac");
        }
    }
    rule.tolerance_ignored = !rule.signs_timestamp() && node.find("tolerance") != nullptr;
    section.finish();
}

std::string signature_scheme_name(SignatureScheme scheme) { return signature_schemes.format(scheme); }

void apply_sender_defaults(const Route& route, ResolvedPolicy& resolved) {
    auto& policy = resolved.policy;
    if (receives_signed_webhooks(route, policy)) ignore_credentials_and_host(resolved);
    // Without a fingerprint, an event whose ID was already used by a forged event would be acknowledged and dropped.
    if (policy.delivery == core::Delivery::async && policy.fingerprint.off && !resolved.is_explicit("fingerprint") &&
        !authenticates_senders(route, policy)) {
        policy.fingerprint.off = false;
        policy.fingerprint.include = {{core::FingerprintPart::Kind::body, {}, false}};
        policy.fingerprint.body = core::BodyComparison::json;
    }
}

void warn_about_senders(const Server& server, const Route& route, std::vector<std::string>& messages) {
    const auto warn = [&](std::string_view message) {
        messages.push_back(fmt::format("route '{}': {}", route.name, message));
    };
    if (route.signature && route.signature->tolerance_ignored)
        warn("signature.tolerance has no effect because the scheme does not sign a timestamp");
    if (!route.policy || route.policy->mode == core::Mode::off) return;
    const auto& policy = *route.policy;
    if (policy.delivery == core::Delivery::async && !authenticates_senders(route, policy) &&
        !std::ranges::all_of(server.listeners, requires_certificate)) {
        warn(
            "delivery: async stores events without authentication, so a forged event can block a genuine event with "
            "the same ID; add a signature or authorize block");
    }
    if (!route.signature) return;
    // Stripe signs each resend again, so only the key identifies an event.
    if (route.signature->scheme == core::SignatureScheme::stripe &&
        policy.key.from == core::preset("webhook")->key.from)
        warn("Stripe sends no webhook-id header, so a resent event is not recognized; set key.from to json:/id");
    const bool rejects_expired = policy.after_ttl == core::AfterTtl::reject;
    if (route.signature->signs_timestamp() &&
        policy.ttl + (rejects_expired ? policy.tombstone : milliseconds(0)) < 2 * route.signature->tolerance) {
        warn("a captured event can run again after ttl; set ttl to at least twice signature.tolerance");
    }
}

}  // namespace oncegate::config
