#include "proxy/filters/signature_auth.hpp"

#include <fmt/format.h>

#include "base/clock.hpp"
#include "base/text/ascii.hpp"
#include "core/signature/signature.hpp"

namespace oncegate::proxy {

namespace {

/// Describes what the rule signs, so that unverified headers are not signed after a change of the scheme. The value is
/// stored and must not change.
std::string scheme_of(const core::SignatureRule& rule) {
    return fmt::format("{} {}", base::to_lower(rule.header), core::payload_template(rule.payload));
}

std::chrono::sys_seconds signature_time() { return std::chrono::floor<std::chrono::seconds>(base::SystemClock::now()); }

Rejection invalid_signature(const RequestContext& request, const Error& error) {
    request.warn("signature on route", error.message);
    auto invalid = rejection(core::ProblemKind::unauthorized, error.message + " The request was not forwarded.");
    invalid.problem.www_authenticate = fmt::format(R"(Signature header="{}")", request.route.signature->header);
    return invalid;
}

}  // namespace

Task<Result<void, Rejection>> authenticate_sender(RequestContext& request, BufferedBody& body) {
    const auto& rule = *request.route.signature;
    const auto& fields = request.head().fields;
    if (const auto checked = core::check_signature_headers(rule, fields, signature_time()); !checked)
        co_return invalid_signature(request, checked.error());
    const auto read = co_await body.read();
    if (!read) co_return read.error();
    const auto& secrets = request.snapshot().route(request.route_index).signature_secrets;
    const auto now = signature_time();  // The signature must not expire while the request waits in the queue.
    Result<base::Digest, Error> verified = Error();
    const auto verify = [&](std::string_view bytes) {
        verified = core::verify_signature(rule, secrets, fields, bytes, now);
    };
    if (!body.try_inspect(verify)) {
        const auto inspected = co_await body.inspect(verify);
        if (!inspected) co_return inspected.error();
    }
    if (!verified) co_return invalid_signature(request, verified.error());
    request.signed_payload = *verified;
    co_return Result<void, Rejection>();
}

std::string verified_scheme(const RequestContext& request) {
    return request.signed_payload ? scheme_of(*request.route.signature) : std::string();
}

Task<std::optional<http::RequestHead>> head_for_delivery(const RouteContext& request, std::string_view scheme,
                                                         std::string_view body) {
    auto head = request.head();
    const auto& rule = request.route.signature;
    // The signature header is absent if the route's `headers.request.remove` lists it.
    if (!rule || scheme != scheme_of(*rule) || !head.fields.contains(rule->header)) co_return std::move(head);
    const auto& secrets = request.snapshot().route(request.route_index).signature_secrets;
    const auto sign = [&](std::string_view bytes) {
        core::renew_signature(*rule, secrets, head.fields, bytes, signature_time());
    };
    const auto is_signed = co_await inspect_body(request, nullptr, body, sign);
    if (!is_signed) co_return std::nullopt;
    co_return std::move(head);
}

}  // namespace oncegate::proxy
