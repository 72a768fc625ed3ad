#include "idempotency/response/recording.hpp"

#include "base/text/ascii.hpp"
#include "core/policy/grpc.hpp"
#include "http/field_values.hpp"
#include "http/routing/location.hpp"
#include "http/routing/rewrite.hpp"
#include "http/routing/route_table.hpp"
#include "http/target.hpp"

namespace oncegate::idempotency {

core::Storability response_storability(const core::Policy& policy, const http::Fields& fields) {
    auto storability = core::Storability::replayable;
    if (!policy.record.respect_no_store) return storability;
    http::for_each_element(fields.combined("Cache-Control").value_or(""), [&](std::string_view directive) {
        if (base::iequals(directive, "no-store")) storability = core::Storability::no_store;
    });
    return storability;
}

bool repeats_request(const http::RequestHead& request, const http::ResponseHead& response) {
    if (response.status != 301 || request.method == "POST") return response.status == 307 || response.status == 308;
    const auto location = response.fields.find("Location").value_or("");
    const auto path = http::split_target(request.target).path;
    const std::vector hosts{std::string(http::target_authority(location).value_or(""))};
    const auto target = http::local_target(location, path, hosts).value_or(std::string(path));
    const auto new_path = http::split_target(target).path;
    const auto with_slash = [](std::string_view text) { return http::normalise_path(std::string(text).append("/")); };
    return new_path != path && with_slash(new_path) == with_slash(path);
}

http::Fields stored_fields(const core::Policy& policy, http::Fields fields) {
    for (const auto& name : policy.record.exclude_headers) fields.remove(name);
    return fields;
}

std::shared_ptr<core::StoredResponse> stored_head(const proxy::RequestContext& request,
                                                  const http::ResponseHead& head) {
    auto response = std::make_shared<core::StoredResponse>();
    response->status = head.status;
    response->reason = head.reason;
    response->fields = stored_fields(*request.route.policy, head.fields);
    response->span = request.info.tracing.span;
    return response;
}

ResponseOutcome::ResponseOutcome(const proxy::RequestContext& request, const http::ResponseHead& received,
                                 std::optional<std::chrono::nanoseconds> delay)
    : status_(received.status == 301 && repeats_request(request.head(), received) ? 308 : received.status),
      storability_(response_storability(*request.route.policy, received.fields)),
      outcome_field_(received.fields.combined("Idempotency-Outcome").value_or("")),
      retry_after_(http::retry_after(received.fields)),
      delay_(delay),
      evidence_(core::find_evidence(received, {}, delay)) {
    // The request alone must not decide this. A client could then turn any response into an unknown outcome.
    const bool expects_grpc = request.route.policy->grpc || http::is_grpc(received.fields);
    if (expects_grpc && http::is_grpc(request.head().fields)) grpc_headers_ = received.fields;
}

void ResponseOutcome::examine(const http::ResponseHead& received, std::string_view body) {
    constexpr std::size_t max_examined_bytes = 1024;
    evidence_ = core::find_evidence(received, body.substr(0, max_examined_bytes), delay_);
}

http::Fields ResponseOutcome::finish(const core::Policy& policy, const http::Fields& trailers,
                                     std::uint64_t body_bytes) {
    if (!grpc_headers_) return {};
    auto forwarded = http::forwarded_trailers(trailers, *grpc_headers_);
    const bool trailers_only = body_bytes == 0 && forwarded.empty();
    const auto result = core::grpc_result(policy.record, status_, trailers_only ? *grpc_headers_ : forwarded);
    // A response message shows that the call had an effect, so its status must not release the key.
    status_ = body_bytes > 0 && policy.record.free_statuses.mentions(result.http_status) ? 500 : result.http_status;
    if (const auto directive = trailers.combined("Idempotency-Outcome")) outcome_field_ = *directive;
    grpc_status_ = result.name;
    return forwarded;
}

Recording::Recording(Recorder& recorder, const http::ResponseHead& head, ResponseOutcome outcome)
    : response_(stored_head(recorder.request(), head)),
      outcome_(std::move(outcome)),
      body_(recorder.engine().store, recorder.claim().token) {
    if (recorder.classify(outcome_.get()) != core::Disposition::complete) body_.discard();
}

void Recording::set_trailers(const core::Policy& policy, const http::Fields& received) {
    trailers_ = outcome_.finish(policy, received, body_.bytes());
    response_->trailers = stored_fields(policy, trailers_);
}

Task<void> Recording::finish(Recorder& recorder) {
    co_await body_.finish(recorder.request(), *response_);
    auto outcome = outcome_.get();
    if (body_.is_discarded() && outcome.storability == core::Storability::replayable)
        outcome.storability = core::Storability::too_large;
    co_await recorder.record(recorder.classify(outcome), outcome, response_, body_.take_pending());
}

}  // namespace oncegate::idempotency
