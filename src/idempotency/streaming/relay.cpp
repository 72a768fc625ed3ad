#include "idempotency/streaming/relay.hpp"

#include <algorithm>
#include <boost/asio/post.hpp>

#include "core/policy/grpc.hpp"
#include "http/field_values.hpp"

#include "base/clock.hpp"

namespace oncegate::idempotency {

namespace {

constexpr std::size_t relay_memory_bytes = 256U << 10;
constexpr std::uint64_t relay_segment_bytes = 4U << 20;
/// The queue of one response holds up to `record.body_limit`, but at least this much.
constexpr std::uint64_t min_relay_capacity = 64U << 20;

/// Slow clients must leave space for request bodies and recordings, so their limit is half of `limits.spool`.
bool may_spool_response(const async::Account& account, std::uint64_t bytes) {
    constexpr auto files = async::Resource::files;
    const auto& budget = account.budget();
    return budget.held(account.client(), files) + bytes <=
           async::allowance(budget.limit(files) / 2, budget.total(files) + bytes);
}

}  // namespace

ResponseRelay::ResponseRelay(const Executor& executor, proxy::RequestContext& request, http::ResponseHead head,
                             codec::BodyLength length, bool is_last)
    : request_(request),
      is_grpc_(http::is_grpc(request.head().fields) && http::is_grpc(head.fields) && request.client.accepts_trailers()),
      data_available_(executor, Timer::time_point::max()),
      space_available_(executor) {
    request_.edit_response(head);
    request_.info.outcome = telemetry::Outcome::forwarded;
    // HTTP/1.1 can carry the trailers of a gRPC call only if the response has no length.
    request_.client.start_response(std::move(head), is_grpc_ ? codec::BodyLength() : length);
    if (!is_last) sender_.emplace(executor, async::on_exception(send_queued(), [this] { return discard(); }));
}

Task<void> ResponseRelay::push(std::string_view data, WhenFull when_full) {
    while (!data.empty() && !request_.client.disconnected() && !push_in_memory(data)) {
        const bool is_queued = co_await push_to_file(data);
        if (is_queued || request_.client.disconnected()) break;
        data_available_.cancel();  // The sender may have found the queue empty during the failed write.
        const bool aborts = when_full == WhenFull::abort;
        if (aborts && wait_budget_.count() <= 0) {
            request_.warn("slow client on route",
                          "client disconnected because there is no space to buffer its response; check "
                          "server.limits.spool and TMPDIR");
            request_.info.rejection = "The client read too slowly, and there was no space to buffer its response.";
            request_.client.stream().reset();
            break;
        }
        const auto start = base::SteadyClock::now();
        space_available_.expires_at(aborts ? start + wait_budget_ : Timer::time_point::max());
        co_await space_available_.async_wait(as_result);
        wait_budget_ -= base::SteadyClock::now() - start;
    }
    // Let an idle sender run now, so that the data for a fast client never reaches a file.
    if (data_available_.cancel() > 0) co_await asio::post(data_available_.get_executor(), use_task);
}

/// Returns false if the data needs a file or the queue is full. An empty queue accepts any data.
bool ResponseRelay::push_in_memory(std::string_view data) {
    if (queue_.empty() || queue_.back().data.size() >= relay_segment_bytes) {
        const auto capacity = std::max(request_.route.policy->record.body_limit, min_relay_capacity);
        if (queue_.size() * relay_segment_bytes > capacity) return false;
        queue_.emplace_back(std::max(relay_memory_bytes, data.size()), request_.client.account());
        return !queue_.back().data.append(data);
    }
    auto& spool = queue_.back().data;
    return spool.in_memory() && spool.size() + data.size() <= relay_memory_bytes && !spool.append(data);
}

/// Appends to the last segment outside the event loop. Returns false if there is no space or the write cannot start.
Task<bool> ResponseRelay::push_to_file(std::string_view data) {
    auto& segment = queue_.back();
    const auto charged =
        std::max({segment.data.size() + data.size(), segment.file.size(), request_.process.min_file_bytes.load()});
    if (segment.data.size() >= relay_segment_bytes ||
        !may_spool_response(request_.client.account(), charged - segment.file.size()))
        co_return false;
    segment.file.resize(charged);

    // The sender must not read or remove the segment during the write.
    std::list<Segment> writing;
    writing.splice(writing.end(), queue_, std::prev(queue_.end()));
    bool is_written = false;
    const auto append = [&] { is_written = !segment.data.append(data); };
    co_await request_.worker_config.file_queue().run(append, proxy::file_queue_timeout, request_.client_id());
    queue_.splice(queue_.end(), writing);
    if (request_.client.disconnected()) pop_segment();  // discard() may have missed this segment.
    co_return is_written;
}

void ResponseRelay::pop_segment() {
    if (auto& spool = queue_.front().data; !spool.in_memory())
        request_.worker_config.file_queue().dispose(std::make_shared<net::Spool>(std::move(spool)));
    queue_.pop_front();
}

void ResponseRelay::set_last_part(std::string_view last_part, http::Fields trailers) {
    last_part_ = last_part;
    request_.client.set_trailers(std::move(trailers));
}

void ResponseRelay::fail(core::ProblemKind kind) {
    request_.info.outcome = proxy::outcome_of(kind);
    request_.info.rejection = core::explanation(kind);
    if (!is_grpc_) return request_.client.stream().reset();
    request_.client.set_trailers(core::grpc_trailers(proxy::rejection(kind).problem));
}

Task<void> ResponseRelay::finish() {
    closed_ = true;
    data_available_.cancel();
    if (sender_) co_await sender_->join();
    co_await request_.client.finish(last_part_);
}

Task<void> ResponseRelay::abort() {
    request_.client.stream().reset();
    return finish();
}

Task<void> ResponseRelay::send_queued() {
    auto& client = request_.client;
    std::string part;
    co_await client.write(part);  // Sends the head, because the first data may take a long time to arrive.
    while (!client.disconnected()) {
        if (queue_.empty()) {
            if (closed_) co_return;
            co_await data_available_.async_wait(as_result);
            continue;
        }
        auto& segment = queue_.front();
        if (segment.data.read(segment.sent, part)) {
            request_.info.rejection = "The response could not be read from its temporary file.";
            break;
        }
        segment.sent += part.size();
        if (segment.sent == segment.data.size()) {
            pop_segment();
            space_available_.cancel();
        }
        co_await client.write(part);
    }
    co_await discard();
}

Task<void> ResponseRelay::discard() {
    request_.client.stream().reset();
    while (!queue_.empty()) pop_segment();
    space_available_.cancel();
    co_return;
}

}  // namespace oncegate::idempotency
