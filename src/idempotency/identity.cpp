#include "idempotency/identity.hpp"

#include <fmt/format.h>

#include "base/text/ascii.hpp"
#include "config/coverage.hpp"
#include "config/units.hpp"
#include "core/key/key.hpp"
#include "core/record/credentials.hpp"
#include "core/record/summary.hpp"
#include "http/content_coding.hpp"
#include "proxy/filters/jwt_auth.hpp"

namespace oncegate::idempotency {

namespace {

using IdentityResult = Result<std::optional<RequestIdentity>, proxy::Rejection>;

IdentityResult handle_key_error(const proxy::RequestContext& request, const core::KeyError& error) {
    if (error.kind != core::KeyError::Kind::missing)
        return proxy::rejection(core::ProblemKind::key_invalid, error.detail);
    const auto& rule = request.route.policy->key;
    // Content-Encoding is not signed, so an attacker could add it to hide the key of a captured message.
    if (request.signed_payload && core::reads_body(rule) && !http::content_coding(request.head().fields).empty())
        return proxy::rejection(core::ProblemKind::key_missing, error.detail);
    switch (
        core::missing_key_action(rule, std::chrono::floor<std::chrono::seconds>(std::chrono::system_clock::now()))) {
        case core::MissingKeyAction::rejected: return proxy::rejection(core::ProblemKind::key_missing, error.detail);
        case core::MissingKeyAction::forwarded:
            if (request.signed_payload)
                request.warn("event ID on route",
                             "forwarded a signed request without an event ID; it is neither queued nor deduplicated");
            break;
        case core::MissingKeyAction::deprecated:
            request.warn(
                "route",
                fmt::format(
                    "forwarded a request without an idempotency key; key.required rejects such requests starting on {}",
                    config::date_text(rule.required_from)));
            break;
    }
    ++request.metrics().keyless;
    if (request.route.deduplicates(request.head().method) && config::has_key_header(request.head()))
        request.report_unprotected();
    return std::nullopt;
}

IdentityResult make_identity(const proxy::RequestContext& request, std::string key,
                             std::optional<boost::json::object> claims) {
    core::ScopeSource source{request.route.id(), request.head(), request.info.client};
    std::string subject;
    if (const auto* certificate = request.client.stream().peer().certificate) {
        subject = http::certificate_identity(certificate->subject, certificate->names, certificate->fingerprint);
        source.client_cert = subject;
    }
    if (claims) source.claims = &*claims;
    if (request.authorization) source.authorization = &*request.authorization;
    auto scope = core::read_scope(request.route.policy->scope, source);
    if (!scope) {
        constexpr std::string_view prefix = "auth:";
        const auto missing = scope.error().message;
        if (missing.starts_with(prefix))
            request.warn("route", "authorization response is missing the header " + missing.substr(prefix.size()));
        return proxy::rejection(
            core::ProblemKind::principal_missing,
            fmt::format("The request is missing {}, which is required to identify the owner of the idempotency key.",
                        missing));
    }
    const auto id = core::make_record_id(*scope, key);
    request.info.key_hash = request.process.log_ids.encode_record(id);
    if (request.config().log.keys == config::Log::Keys::plain) request.info.key = key;
    std::optional<base::Digest> digest;
    if (auto credentials = core::read_credentials(*request.route.policy, *scope, source)) {
        // A webhook signature changes between retries, even if it is sent in a header such as Authorization.
        std::erase_if(*credentials, [&](const core::Credential& item) {
            return request.route.signature && item.kind == core::CredentialPart::Kind::header &&
                   base::iequals(item.name, request.route.signature->header);
        });
        digest = core::credential_digest(*credentials, key);
    }
    return RequestIdentity{id, std::move(key), std::move(*scope), digest, std::move(claims)};
}

}  // namespace

Task<IdentityResult> identify(Engine& engine, proxy::RequestContext& request, proxy::BufferedBody& body) {
    proxy::JwtResult claims;
    if (request.route.jwt) claims = co_await proxy::verify_jwt(request);
    if (!claims) co_return claims.error();

    const auto& rule = request.route.policy->key;
    proxy::BufferedBody::KeyResult key;
    if (core::reads_body(rule)) {
        auto read = co_await body.read_key(rule, engine.digest_thread);
        if (!read) co_return read.error();
        key = std::move(*read);
    } else {
        key = core::read_key(rule, request.head());
    }
    if (!key && key.error().kind == core::KeyError::Kind::missing && core::uses_signed_content(rule))
        key = base::to_hex(request.signed_payload.value());
    if (!key) co_return handle_key_error(request, key.error());
    co_return make_identity(request, std::move(*key), std::move(*claims));
}

std::string summarize(const proxy::RequestContext& request, const RequestIdentity& identity,
                      const proxy::BufferedBody& body) {
    const auto& labels = request.route.policy->record.labels;
    core::SummarySource source{request.head(), request.upstream().name, request.info.tracing.span.trace(),
                               identity.key};
    if (identity.claims) source.claims = &*identity.claims;
    net::MappedBytes mapping;
    if (core::reads_body(labels)) {
        // A label that cannot be read must not fail the request.
        if (const auto bytes = body.bytes(mapping)) source.body = *bytes;
    }
    return core::encode_summary(source, labels);
}

}  // namespace oncegate::idempotency
