#include "idempotency/identity.hpp"

#include <fmt/format.h>

#include "config/units.hpp"
#include "core/key/key.hpp"
#include "proxy/filters/jwt_auth.hpp"

namespace oncegate::idempotency {

namespace {

using Identified = Result<std::optional<RequestIdentity>, proxy::Rejection>;

Identified without_key(const proxy::RequestContext& request, const core::KeyError& error) {
    if (error.kind != core::KeyError::Kind::missing)
        return proxy::rejection(core::ProblemKind::key_invalid, error.detail);
    const auto& rule = request.route.policy->key;
    switch (core::when_missing(rule, std::chrono::floor<std::chrono::seconds>(std::chrono::system_clock::now()))) {
        case core::Keyless::refused: return proxy::rejection(core::ProblemKind::key_missing, error.detail);
        case core::Keyless::forwarded: break;
        case core::Keyless::deprecated:
            request.warn(
                "route",
                fmt::format(
                    "a request without an idempotency key was forwarded; from {} on it will be refused (key.required)",
                    config::date_text(rule.required_from)));
            break;
    }
    ++request.metrics().keyless;
    return std::nullopt;
}

Identified with_scope(const proxy::RequestContext& request, std::string key,
                      const std::optional<boost::json::object>& claims) {
    core::ScopeSource source{request.route.name, request.head(), request.info.client};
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
            request.warn("route", "the answer of the authorisation service lacks " + missing.substr(prefix.size()));
        return proxy::rejection(core::ProblemKind::principal_missing,
                                fmt::format("The request lacks {}, which says whose key it is.", missing));
    }
    const auto id = core::make_record_id(*scope, key);
    request.info.key_hash = request.process.log_ids.of_record(id);
    if (request.config().log.keys == config::Log::Keys::plain) request.info.key = key;
    return RequestIdentity{id, std::move(key), std::move(*scope)};
}

}  // namespace

Task<Identified> identify(proxy::RequestContext& request, proxy::BufferedBody& body) {
    const auto claims = proxy::verify_jwt(request);
    if (!claims) co_return claims.error();

    const auto& rule = request.route.policy->key;
    net::MappedBytes mapping;
    Result<std::string_view, proxy::Rejection> content;
    if (core::reads_content(rule)) {
        const auto read = co_await body.read();
        if (!read) co_return read.error();
        content = body.bytes(mapping);
        if (!content) co_return content.error();
    }
    auto key = core::read_key(rule, request.head(), *content);
    if (!key) co_return without_key(request, key.error());
    co_return with_scope(request, std::move(*key), *claims);
}

}  // namespace oncegate::idempotency
