#include "idempotency/stored_request.hpp"

#include "core/record/ordering.hpp"
#include "proxy/downstream.hpp"
#include "store/record_codec.hpp"

namespace oncegate::idempotency {

namespace {

/// Its place in the order, where the policy has one. A message without a place is delivered as it comes: other kinds of
/// messages come the same way, and refusing them would end their sender's patience.
void note_place(const proxy::RequestContext& request, const RequestIdentity& ticket, store::StoredRequest& kept) {
    const auto& rule = request.route.policy->order;
    if (!rule) return;
    const auto place = core::read_sequence_key(*rule, request.route.name, ticket.scope, kept.body);
    if (place.has_error()) {
        request.worker.shared.log.limited(
            std::string("order of ").append(request.route.name),
            std::string("a message without a place in the order is delivered as it comes: ")
                .append(place.error().message));
        return;
    }
    kept.entity.assign(place->entity.begin(), place->entity.end());
    kept.sequence = place->sequence;
}

}  // namespace

std::shared_ptr<const store::StoredRequest> keep_request(const proxy::RequestContext& request, http::RequestHead head,
                                                         const RequestIdentity& ticket,
                                                         const proxy::BufferedBody& content) {
    net::MappedBytes pages;
    auto kept = std::make_shared<store::StoredRequest>();
    kept->body = content.bytes(pages);
    kept->after = request.route.policy->completer->after;
    kept->acknowledged = request.route.policy->delivery == core::Delivery::async;
    // No content and an empty one are told apart, as the client did.
    const auto framing = content.framing();
    if (framing.kind == http::Framing::Kind::length) head.fields.set("Content-Length", std::to_string(framing.bytes));
    kept->head = store::encode_request_head(head);
    note_place(request, ticket, *kept);
    return kept;
}

std::optional<StoredRequestHead> read_kept_head(const store::StoredRequest& kept) {
    auto head = store::decode_request_head(kept.head);
    if (!head) return std::nullopt;
    const auto framing = proxy::declared_framing(head->fields);
    const bool announced = framing.kind == http::Framing::Kind::length;
    if (kept.body.size() != (announced ? framing.bytes : 0)) return std::nullopt;
    head->fields.remove("Content-Length");
    return StoredRequestHead{std::move(*head), framing};
}

}  // namespace oncegate::idempotency
