#include "idempotency/stored_request.hpp"

#include "core/record/ordering.hpp"
#include "core/record/retry_schedule.hpp"
#include "http/content_coding.hpp"
#include "proxy/filters/signature_auth.hpp"
#include "store/record_codec.hpp"

namespace oncegate::idempotency {

Result<std::shared_ptr<const store::StoredRequest>, proxy::Rejection> make_stored_request(
    const proxy::RequestContext& request, http::RequestHead head, const RequestIdentity& identity,
    const proxy::BufferedBody& body) {
    const auto& policy = *request.route.policy;
    if (body.size() > max_stored_request_bytes) {
        request.warn("route", "request body is too large to store for background retries; only the client can retry");
        return nullptr;
    }
    net::MappedBytes mapping;
    const auto bytes = body.bytes(mapping);
    if (!bytes) return bytes.error();
    if (head.fields.contains("Content-Length")) head.fields.set("Content-Length", std::to_string(body.size()));

    auto stored = std::make_shared<store::StoredRequest>();
    stored->head = store::encode_request_head(head, proxy::verified_scheme(request));
    stored->body = *bytes;
    stored->after = core::first_due_delay(policy);
    stored->acknowledged = policy.delivery == core::Delivery::async;
    if (!policy.order) return stored;
    std::string decoded;
    const auto content = http::readable_content(request.head().fields, *bytes, decoded);
    if (const auto key =
            core::read_sequence_key(*policy.order, request.route.id(), identity.scope, content ? *content : *bytes)) {
        stored->entity.assign(key->entity.begin(), key->entity.end());
        stored->sequence = key->sequence;
    } else {
        // The body has no usable entity or sequence value. Deliver the message anyway: the route may also receive event
        // types without these values, and webhook senders disable endpoints that keep returning errors.
        request.warn("message ordering on route", "delivering the message without ordering: " + key.error().message);
    }
    return stored;
}

}  // namespace oncegate::idempotency
