#include "idempotency/recording.hpp"

#include "base/clock.hpp"
#include "base/text/ascii.hpp"
#include "core/policy/grpc.hpp"
#include "core/record/redirect.hpp"
#include "core/response/uncaught_error.hpp"
#include "http/field_values.hpp"
#include "http/routing/rewrite.hpp"
#include "idempotency/store_call.hpp"

namespace oncegate::idempotency {

namespace {

constexpr std::size_t small_response_bytes = 2U << 10;

http::Fields stored_fields(const core::Policy& policy, http::Fields fields) {
    for (const auto& name : policy.record.exclude_headers) fields.remove(name);
    return fields;
}

}  // namespace

core::Storability response_storability(const core::Policy& policy, const http::Fields& fields) {
    auto storability = core::Storability::replayable;
    if (!policy.record.respect_no_store) return storability;
    http::for_each_element(fields.combined("Cache-Control").value_or(""), [&](std::string_view directive) {
        if (base::iequals(directive, "no-store")) storability = core::Storability::no_store;
    });
    return storability;
}

std::uint64_t response_storage_bytes(const core::StoredResponse& response) {
    std::uint64_t bytes = response.body.size();
    for (const auto* fields : {&response.fields, &response.trailers}) {
        for (const auto& field : *fields) bytes += field.name.size() + field.value.size();
    }
    return bytes;
}

Task<bool> PendingBody::append(async::WorkQueue& queue, std::string_view data) {
    constexpr auto files = async::Resource::files;
    const auto& budget = account_.budget();
    if (async::allowance(budget.limit(files), budget.total(files) + data.size()) == 0) co_return false;
    account_.add(files, data.size());
    bool is_written = false;
    const auto write = [&] { is_written = !bytes_.append(data); };
    const bool has_run = co_await queue.run(write, proxy::file_queue_timeout, account_.client());
    if (!has_run) write();  // Blocking the event loop is better than losing the response.
    co_return is_written;
}

std::optional<store::PutChunk> PendingBody::next_chunk(const store::FencingToken& token) const {
    store::PutChunk chunk{token, next_index_, {}};
    const auto size = std::min<std::uint64_t>(chunk_bytes, bytes_.size() - offset_);
    for (std::string part; chunk.bytes.size() < size; chunk.bytes.append(part, 0, size - chunk.bytes.size())) {
        if (bytes_.read(offset_ + chunk.bytes.size(), part)) return std::nullopt;
    }
    return chunk;
}

Recording::Recording(const proxy::RouteContext& request, http::ResponseHead received, codec::BodyLength length,
                     std::optional<std::chrono::nanoseconds> delay)
    : policy_(&*request.route.policy),
      account_(request.new_account()),
      received_(std::move(received)),
      head_(http::for_client(received_, proxy::http_date_now())),
      declared_length_(length),
      delay_(delay),
      outcome_field_(received_.fields.combined("Idempotency-Outcome").value_or("")),
      // The request alone must not decide this. A client could then turn any response into an unknown outcome.
      is_grpc_((policy_->grpc || http::is_grpc(received_.fields)) && http::is_grpc(request.head().fields)) {
    stored_->status = head_.status;
    stored_->reason = head_.reason;
    stored_->fields = stored_fields(*policy_, head_.fields);
    stored_->span = request.info.tracing.span;
    outcome_.status = head_.status == 301 && core::repeats_request(request.head(), received_) ? 308 : head_.status;
    outcome_.redirects_elsewhere = core::redirects_elsewhere(*policy_, request.head(), received_);
    outcome_.storability = response_storability(*policy_, received_.fields);
    outcome_.receipt = core::read_receipt(received_.fields);
    if (received_.fields.contains("Retry-After"))
        outcome_.retry_after = http::retry_after(received_.fields, base::unix_time_ms() / 1000);
}

void Recording::append(std::string_view data) {
    stored_->body.append(data);
    stored_->body_bytes += data.size();
    // The store's queue has a copy of the buffer, and the relay of a streamed response has another. The estimate for
    // the request covers a small response.
    if (stored_->body.size() > small_response_bytes)
        account_.raise_to(async::Resource::memory, stored_->body.capacity() + 2 * stored_->body.size());
}

void Recording::end(const http::Fields& trailers) {
    is_complete_ = true;
    if (!is_streamed_) update_evidence();
    trailers_ = http::forwarded_trailers(trailers, received_.fields);
    if (!trailers_.empty()) stored_->trailers = stored_fields(*policy_, trailers_);
    if (!is_grpc_) return;
    const auto& rule = policy_->record;
    const bool trailers_only = size() == 0 && trailers_.empty();
    const auto result = core::grpc_result(rule, outcome_.status, trailers_only ? received_.fields : trailers_);
    // A response message shows that the call had an effect, so its status must not release the key.
    outcome_.status = size() > 0 && rule.free_statuses.mentions(result.http_status) ? 500 : result.http_status;
    outcome_.grpc_status = result.name;
    if (const auto directive = trailers.combined("Idempotency-Outcome")) outcome_field_ = *directive;
}

/// Takes the beginning of the body into account, which can identify the error page of a gateway or a framework.
void Recording::update_evidence() {
    constexpr std::size_t max_examined_bytes = 1024;
    const auto start = buffered().substr(0, max_examined_bytes);
    outcome_.evidence = core::find_evidence(received_, start, delay_);
    outcome_.is_uncaught_error = core::is_uncaught_error(received_, start);
}

std::string Recording::start_streaming(core::AttemptFacts attempt) {
    if (std::exchange(is_streamed_, true)) return {};
    update_evidence();
    is_discarded_ = outcome_.storability != core::Storability::replayable ||
                    core::classify(*policy_, outcome(), attempt) != core::Disposition::complete;
    return stored_->body;
}

Task<void> Recording::store_chunks(const proxy::RouteContext& request, store::Store& store,
                                   const store::FencingToken& token) {
    auto& buffer = stored_->body;
    // A body of exactly one chunk stays in the record, so a full chunk is stored only when more data follows it.
    const std::size_t kept_bytes = is_complete_ && size() > chunk_bytes ? 0 : chunk_bytes;
    while (!is_discarded() && !pending_ && buffer.size() > kept_bytes) {
        store::PutChunk chunk{token, stored_->chunks, buffer.substr(0, chunk_bytes)};
        const auto result = co_await call_store(request, store, std::move(chunk));
        if (result) {
            is_discarded_ = *result == store::WriteResult::stale;
            buffer.erase(0, chunk_bytes);
            ++stored_->chunks;
        } else {
            pending_ = std::make_unique<PendingBody>(stored_->chunks, request.new_account());
        }
    }
    if (pending_ && !is_discarded()) {
        const bool is_kept = co_await pending_->append(request.worker_config.file_queue(), buffer);
        is_discarded_ = !is_kept;
        stored_->chunks = static_cast<std::uint32_t>((size() + chunk_bytes - 1) / chunk_bytes);
    }
    if (is_discarded() || pending_) buffer.clear();
    if (is_discarded()) pending_.reset();
    if (is_complete_) buffer.shrink_to_fit();  // The finalizer may keep the response, and counts only its size.
}

core::UpstreamResponse Recording::outcome() const {
    auto outcome = outcome_;
    outcome.outcome_field = outcome_field_;
    if (is_discarded() && outcome.storability == core::Storability::replayable)
        outcome.storability = core::Storability::too_large;
    return outcome;
}

}  // namespace oncegate::idempotency
