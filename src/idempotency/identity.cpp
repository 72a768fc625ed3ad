#include "idempotency/identity.hpp"

#include <chrono>

#include "config/units.hpp"
#include "core/key/key.hpp"
#include "proxy/filters/jwt_auth.hpp"

namespace oncegate::idempotency {

using core::ProblemKind;

namespace {

proxy::Rejection refusal_of(ProblemKind kind, std::string detail) {
    proxy::Rejection refusal;
    refusal.problem.kind = kind;
    refusal.problem.detail = std::move(detail);
    refusal.outcome = proxy::outcome_of(kind);
    return refusal;
}

std::chrono::sys_seconds now() { return std::chrono::floor<std::chrono::seconds>(std::chrono::system_clock::now()); }

/// A request without a key: may it go on?
KeyReading without_key(const proxy::RequestContext& request, std::string what_is_missing) {
    switch (core::when_missing(request.route.policy->key, now())) {
        case core::Keyless::refused: return refusal_of(ProblemKind::key_missing, std::move(what_is_missing));
        case core::Keyless::forwarded: break;
        case core::Keyless::announced:
            request.worker.shared.log.warn_throttled(
                std::string("route ").append(request.route.name),
                std::string("a request without an idempotency key was forwarded; from ")
                    .append(config::date_text(request.route.policy->key.required_from))
                    .append(" on it will be refused (key.required)"));
            break;
    }
    ++request.counts().keyless;
    return NoKeyNeeded{};
}

Result<std::vector<core::ScopeValue>, std::string> scope_of(const proxy::RequestContext& request,
                                                            const proxy::JwtResult& token) {
    std::string shown;
    core::ScopeSource source{request.route.name, request.head(), request.report.client};
    if (const auto* proof = request.client.certificate()) {
        shown = http::certificate_identity(proof->subject, proof->names, proof->fingerprint);
        source.client_cert = shown;
    }
    if (token.claims) source.claims = &*token.claims;
    if (request.authorization) source.authorization = &*request.authorization;
    return core::read_scope(request.route.policy->scope, source);
}

}  // namespace

Task<KeyReading> find_key(proxy::RequestContext& request, proxy::BufferedBody& content) {
    const core::Policy& policy = *request.route.policy;
    auto token = proxy::read_token(request);
    if (token.refusal) co_return std::move(*token.refusal);  // before the body costs anything
    net::MappedBytes pages;
    std::string_view bytes;
    if (core::reads_content(policy.key)) {
        const bool whole = co_await content.read();
        if (!whole) co_return Over{};
        bytes = content.bytes(pages);
    }
    auto key = core::read_key(policy.key, request.head(), bytes);
    if (key.has_error()) {
        auto fault = key.error();
        if (fault.kind == core::KeyError::Kind::missing) co_return without_key(request, std::move(fault.detail));
        co_return refusal_of(ProblemKind::key_invalid, std::move(fault.detail));
    }
    auto scope = scope_of(request, token);
    if (scope.has_error()) {
        if (scope.error().starts_with("auth:")) {
            request.worker.shared.log.warn_throttled(std::string("route ").append(request.route.name),
                                                     std::string("the answer of the authorisation service lacks ")
                                                         .append(scope.error().substr(sizeof "auth:" - 1)));
        }
        co_return refusal_of(
            ProblemKind::principal_missing,
            std::string("The request lacks ").append(scope.error()).append(", which says whose key it is."));
    }
    KeyFound found{std::move(*key), std::move(*scope), {}};
    found.id = core::make_record_id(found.scope, found.key);
    request.report.key_hash = request.worker.shared.log_names.of_record(found.id);
    if (request.generation.config().log.keys == config::Log::Keys::plain) request.report.key = found.key;
    co_return std::move(found);
}

RequestIdentity make_ticket(const proxy::RequestContext& request, KeyFound found, const proxy::BufferedBody& content) {
    RequestIdentity ticket;
    ticket.id = found.id;
    ticket.key = std::move(found.key);
    ticket.scope = std::move(found.scope);
    ticket.fingerprint = content.fingerprint(request.route.policy->fingerprint);
    request.report.fingerprint = request.worker.shared.log_names.of_fingerprint(ticket.fingerprint.digest);
    return ticket;
}

}  // namespace oncegate::idempotency
