#include "idempotency/exchange.hpp"

#include <fmt/format.h>

#include "base/text/ascii.hpp"
#include "core/record/tokens.hpp"
#include "idempotency/store_call.hpp"

namespace oncegate::idempotency {

namespace {

/// A body of unknown length is streamed if it is still incomplete after this time. Many servers use chunked encoding
/// for ordinary responses, and buffering those lets the proxy report a truncated body or a store failure to the client.
constexpr codec::Timeout max_buffering_time{100};
constexpr codec::Timeout min_late_window{60'000};
constexpr codec::Timeout late_window_in_drain{2'000};

bool is_event_stream(const http::ResponseHead& head) {
    constexpr std::string_view type = "text/event-stream";
    return base::iequals(head.fields.find("Content-Type").value_or("").substr(0, type.size()), type);
}

}  // namespace

Task<bool> Exchange::connect(http::RequestHead head, proxy::RequestBody body) {
    const auto& token = attempt_.token();
    if (token.attempt > 1) head.fields.set("Idempotency-Attempt", std::to_string(token.attempt));
    if (policy_.expose_token)
        head.fields.set("Idempotency-Token", core::attempt_token(token.id, token.owner, token.attempt));
    if (policy_.expose_token && token.attempt > 1) {
        // With the name of its last checkpoint, the upstream can skip the steps that an earlier attempt completed.
        const store::GetCheckpoint get{token.id, token.created_ms};
        const auto checkpoint = co_await call_store(request_, attempt_.engine().store, get);
        if (!checkpoint) {
            withhold("cannot read the previous attempt's checkpoint from the store");
            co_return false;
        }
        if (*checkpoint) head.fields.set("Idempotency-Recovery-Point", (*checkpoint)->name);
    }
    body_ = std::move(body);
    upstream_.prepare(std::move(head), body_, is_shadow_ ? http::Handoff::reuse : request_.upstream().handoff);
    const auto connected = co_await upstream_.connect(on_refused());
    if (!connected) failure_ = connected.error();
    co_return connected.has_value();
}

void Exchange::withhold(std::string_view cause) {
    request_.warn("route", fmt::format("{}; the request was not sent", cause));
    failure_ = core::Failure{core::Failure::Cause::unreachable, http::SendState::not_sent};
    is_withheld_ = true;
}

/// Stored requests do not wait for an upstream that is restarting, because they have their own retry schedule.
proxy::UpstreamRequest::OnRefused Exchange::on_refused() const {
    using OnRefused = proxy::UpstreamRequest::OnRefused;
    return is_shadow_ || policy_.stores_requests() ? OnRefused::fail : OnRefused::retry;
}

Task<UpstreamResult> Exchange::send() {
    UpstreamResult result;
    while (!failure_) {
        // If this process was paused or could not reach the store, another instance may now own the key.
        if (!attempt_.has_valid_lease()) co_await attempt_.renew_lease(request_);
        if (!attempt_.has_valid_lease()) {
            withhold("lease expired before forwarding");
            break;
        }
        if (!upstream_.needs_new_connection()) {
            auto head = co_await upstream_.send(body_, proxy::UpstreamRequest::OnDisconnect::proceed);
            if (head) {
                auto& response = result.response.emplace(
                    request_, std::move(*head), upstream_.stream().declared_length(), upstream_.response_delay());
                failure_ = co_await read_body(response);
            } else if (!upstream_.was_refused()) {
                failure_ = head.error();
            }
            if (head || failure_) break;
        }
        const auto connected = co_await upstream_.connect(on_refused());
        if (!connected) failure_ = connected.error();
    }
    result.failure = failure_;
    result.is_withheld = is_withheld_;
    if (result.failure) {
        // Abort the response now, because the store write may be slow.
        if (relay_) relay_->fail(proxy::problem_kind(*result.failure));
        const bool is_timeout = result.failure->cause == core::Failure::Cause::timeout;
        if (is_timeout && attempt_.classify(request_, result) == core::Disposition::unknown)
            result.connection = co_await upstream_.detach();
    }
    co_await upstream_.finish();
    co_return std::move(result);
}

/// Reads the body at the upstream's pace. Stops early if the record already holds a response.
Task<std::optional<core::Failure>> Exchange::read_body(Recording& response) {
    const auto max_buffered = std::min<std::uint64_t>(chunk_bytes, policy_.record.body_limit);
    const bool is_unbuffered = is_shadow_ || is_event_stream(response.head());
    // A client can follow a redirect as soon as it has the head, so the key must be released before that.
    std::optional<base::SteadyClock::time_point> buffer_until;
    if (client_ != nullptr && !response.declared_length() && !repeats_request(request_.head(), response.head()))
        buffer_until = base::SteadyClock::now() + max_buffering_time;

    std::string first_part;
    auto part = upstream_.read_available();
    for (bool has_waited = false; part; has_waited = true) {
        response.append(part->data);
        auto wait = codec::Timeout::max();
        if (buffer_until && !part->last)
            wait = std::chrono::ceil<codec::Timeout>(*buffer_until - base::SteadyClock::now());
        const bool is_slow = buffer_until && !part->last && (wait.count() <= 0 || (has_waited && part->data.empty()));
        const bool is_long = is_unbuffered || response.size() > max_buffered;
        if (!response.is_streamed() && (is_long || is_slow)) {
            // The response cannot be replaced once its head is sent, so look for another one now if it can exist.
            bool has_winner = false;
            if (!is_shadow_ && (policy_.expose_token || !attempt_.has_valid_lease()))
                has_winner = co_await attempt_.find_winner(request_);
            if (has_winner) co_return std::nullopt;
            first_part = response.start_streaming(attempt_.token().attempt);
            part->data = first_part;
            buffer_until.reset();
            wait = codec::Timeout::max();
            if (client_ != nullptr)
                relay_ = std::make_unique<ResponseRelay>(attempt_.engine().executor, *client_, response.head(),
                                                         response.declared_length(), part->last);
        }
        if (part->last) break;
        if (response.is_streamed()) co_await pass_on(response, part->data);
        // Stop reading a body that is neither recorded nor relayed, because it might never end.
        if (is_long && response.is_discarded() && (client_ == nullptr || client_->client.disconnected())) break;
        part = co_await upstream_.read(wait);
    }
    if (!part) co_return part.error();
    response.end(upstream_.stream().trailers());
    if (relay_) relay_->end(part->data, response.trailers());
    if (!response.is_streamed()) co_return std::nullopt;
    co_await upstream_.finish();
    co_await response.store_chunks(request_, attempt_.engine().store, attempt_.token());
    co_return std::nullopt;
}

/// Stores a part of a streamed body and queues it for the client.
Task<void> Exchange::pass_on(Recording& response, std::string_view data) {
    co_await response.store_chunks(request_, attempt_.engine().store, attempt_.token());
    if (!relay_) co_return;
    const bool may_replay =
        !is_shadow_ && !response.is_discarded() && response.declared_length().value_or(0) <= policy_.record.body_limit;
    const auto when_full = may_replay ? ResponseRelay::WhenFull::abort : ResponseRelay::WhenFull::wait;
    co_await relay_->push(data, when_full);
}

Task<void> Exchange::abort() {
    if (relay_) co_await relay_->abort();
    co_await upstream_.finish();
}

/// Continues an attempt that has timed out. See await_late_response().
class LateReader {
 public:
    LateReader(const proxy::RouteContext& ended, Attempt attempt, UpstreamResult& result)
        : config_(ended.worker_config),
          head_(ended.head()),
          request_{ended.process, config_, head_, info_, ended.route_index},
          attempt_(std::move(attempt)),
          result_{std::move(result.response)},
          exchange_(request_, attempt_, std::move(*result.connection), window_) {
        info_.key_hash = ended.info.key_hash;
        info_.tracing.span = ended.info.tracing.span;
    }

    static Task<void> run(std::unique_ptr<LateReader> reader) {
        auto recording = async::on_exception(reader->record(), [&reader] { return reader->stop(); });
        co_await std::move(recording);
    }

 private:
    Task<void> record() {
        watchdog_.emplace(attempt_.engine().executor, cancel_when_due());
        auto& stream = exchange_.upstream_.stream();
        while (!result_.response) {
            auto head = co_await stream.read_head(request_.response_timeout() + window_);
            if (!head || head->status == 101) co_return co_await stop();
            if (head->status < 200) continue;
            request_.mark_if_private(head->fields);
            result_.response.emplace(request_, std::move(*head), stream.declared_length(), std::nullopt);
        }
        const auto failure = co_await exchange_.read_body(*result_.response);
        co_await stop();
        if (failure) co_return;
        request_.warn("late response on route",
                      fmt::format("upstream response (status {}) arrived after the timeout; key_hash {}",
                                  result_.response->stored()->status, info_.key_hash));
        co_await attempt_.finish(request_, result_);
    }

    Task<void> cancel_when_due() {
        auto& draining = attempt_.engine().draining;
        co_await preemption_.signal.get_within(window_, &draining);
        const auto grace = std::min(late_window_in_drain, request_.server().timeouts.drain / 2);
        if (draining.is_set()) co_await preemption_.signal.get_within(grace);
        exchange_.upstream_.cancel({});
    }

    Task<void> stop() {
        co_await exchange_.upstream_.finish();
        preemption_.signal.set(true);
        if (watchdog_) co_await watchdog_->join();
    }

    const proxy::WorkerConfig config_;  ///< This copy keeps the pool and the route valid across a reload.
    const http::RequestHead head_;
    telemetry::RequestInfo info_;
    const proxy::RouteContext request_;
    const codec::Timeout window_ = std::max(min_late_window, request_.response_timeout());
    Attempt attempt_;
    UpstreamResult result_;
    async::Semaphore::Preemption preemption_{config_.pool(request_.route.upstream).permits()};
    Exchange exchange_;
    std::optional<async::ChildTask> watchdog_;
};

void await_late_response(const proxy::RouteContext& request, Attempt& attempt, UpstreamResult& result,
                         const Finished& finished) {
    const bool owns_record = finished.write == Finished::Write::applied || finished.write == Finished::Write::deferred;
    if (result.connection && owns_record) {
        auto& tasks = attempt.engine().tasks;
        tasks.spawn(LateReader::run(std::make_unique<LateReader>(request, std::move(attempt), result)));
    }
    result.connection.reset();
}

}  // namespace oncegate::idempotency
