#include "proxy/filters/signature_auth.hpp"

#include <fmt/format.h>

#include "base/text/ascii.hpp"
#include "base/text/base64.hpp"
#include "core/signature/signature.hpp"

namespace oncegate::proxy {

namespace {

/// The field that marks a stored request as verified. A new field name would be unsafe, because earlier versions stored
/// unknown fields from clients. Every version removes this field from client requests and replaces it on a retry.
constexpr std::string_view verified_field = "Idempotency-Attempt";

/// Returns the value of the mark. It names what was signed, so that unverified headers are not signed after a change of
/// the scheme. The value is stored and must not change.
std::string verified_mark(const core::SignatureRule& rule) {
    return fmt::format("verified {} {}", base::to_lower(rule.header),
                       base::encode_base64(core::payload_template(rule.payload)));
}

std::chrono::sys_seconds signature_time() {
    return std::chrono::floor<std::chrono::seconds>(std::chrono::system_clock::now());
}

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
    net::MappedBytes mapping;
    const auto bytes = body.bytes(mapping);
    if (!bytes) co_return bytes.error();
    const auto& secrets = request.snapshot().signature_secrets(request.route_index);
    const auto verified = core::verify_signature(rule, secrets, fields, *bytes, signature_time());
    if (!verified) co_return invalid_signature(request, verified.error());
    request.signed_payload = *verified;
    co_return Result<void, Rejection>();
}

void mark_if_verified(const RequestContext& request, http::RequestHead& head) {
    if (request.signed_payload) head.fields.set(verified_field, verified_mark(*request.route.signature));
}

http::RequestHead head_for_delivery(const RequestContext& request, std::string_view body) {
    auto head = request.head();
    const auto& rule = request.route.signature;
    // The signature header is absent if the route's `headers.request.remove` lists it.
    if (rule && head.fields.find(verified_field) == verified_mark(*rule) && head.fields.contains(rule->header)) {
        core::renew_signature(*rule, request.snapshot().signature_secrets(request.route_index), head.fields, body,
                              signature_time());
    }
    head.fields.remove(verified_field);
    return head;
}

}  // namespace oncegate::proxy
