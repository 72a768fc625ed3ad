#include "idempotency/chunk_writer.hpp"

#include "idempotency/store_call.hpp"

namespace oncegate::idempotency {

Task<store::StoreResult<store::WriteResult>> flush_pending(store::Store& store, store::FencingToken token,
                                                           PendingBody& body) {
    for (; body.offset < body.bytes.size(); body.offset += chunk_bytes, ++body.next_chunk) {
        store::PutChunk chunk{token, body.next_chunk, {}};
        const auto size = std::min<std::uint64_t>(chunk_bytes, body.bytes.size() - body.offset);
        for (std::string part; chunk.bytes.size() < size; chunk.bytes.append(part, 0, size - chunk.bytes.size())) {
            // If the temporary file is unreadable, the body can never be completed.
            if (body.bytes.read(body.offset + chunk.bytes.size(), part)) co_return store::WriteResult::stale;
        }
        const auto result = co_await store.execute(std::move(chunk));
        if (!result || *result == store::WriteResult::stale) co_return result;
    }
    co_return store::WriteResult::applied;
}

void ChunkWriter::discard() {
    discarded_ = true;
    buffer_.clear();
    pending_.reset();
}

Task<void> ChunkWriter::add(const proxy::RequestContext& request, std::string_view data) {
    bytes_ += data.size();
    if (bytes_ > request.route.policy->record.body_limit) discard();
    while (!discarded_ && !pending_ && !data.empty()) {
        const auto part = data.substr(0, chunk_bytes - buffer_.size());
        buffer_.append(part);
        data.remove_prefix(part.size());
        if (!data.empty()) co_await flush(request);
    }
    if (pending_ && pending_->bytes.append(data)) discard();
}

Task<void> ChunkWriter::finish(const proxy::RequestContext& request, core::StoredResponse& response) {
    response.body_bytes = bytes_;
    if (bytes_ <= chunk_bytes) {
        response.body = std::move(buffer_);
        co_return;
    }
    response.chunks = static_cast<std::uint32_t>((bytes_ + chunk_bytes - 1) / chunk_bytes);
    co_await flush(request);
}

Task<void> ChunkWriter::flush(const proxy::RequestContext& request) {
    if (buffer_.empty()) co_return;
    store::PutChunk chunk{token_, next_chunk_, buffer_};
    const auto result = co_await timed(request, "put_chunk", store_.execute(std::move(chunk)));
    if (!result) {
        pending_ = std::make_unique<PendingBody>();
        pending_->next_chunk = next_chunk_;
        if (pending_->bytes.append(buffer_)) discard();
    } else if (*result == store::WriteResult::stale) {
        discard();
    }
    ++next_chunk_;
    buffer_.clear();
}

}  // namespace oncegate::idempotency
