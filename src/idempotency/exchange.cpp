#include "idempotency/exchange.hpp"

#include <fmt/format.h>
#include <boost/asio/experimental/awaitable_operators.hpp>

#include "base/text/ascii.hpp"
#include "core/record/tokens.hpp"
#include "idempotency/store_call.hpp"

namespace oncegate::idempotency {

namespace {

/// A body of unknown length is streamed if it is still incomplete after this time. Many servers use chunked encoding
/// for ordinary responses, and buffering those lets the proxy report a truncated body or a store failure to the client.
constexpr codec::Timeout max_buffering_time{100};
constexpr codec::Timeout max_preemption_delay{1'000};
constexpr codec::Timeout min_late_window{60'000};
constexpr codec::Timeout late_window_in_drain{2'000};

constexpr codec::Timeout commit_poll_interval{1'000};

/// Returns how long an attempt stays in flight after its client has disconnected or its response has timed out.
codec::Timeout in_flight_window(const proxy::RouteContext& request) {
    return std::max<codec::Timeout>(std::chrono::minutes(10), request.response_timeout());
}

bool is_event_stream(const http::ResponseHead& head) {
    constexpr std::string_view type = "text/event-stream";
    return base::iequals(head.fields.find("Content-Type").value_or("").substr(0, type.size()), type);
}

}  // namespace

Task<bool> Exchange::connect(http::RequestHead head, proxy::RequestBody body) {
    const auto& token = attempt_.token();
    if (token.attempt > 1) head.fields.set("Idempotency-Attempt", std::to_string(token.attempt));
    if (const auto id = attempt_.operation_id(); !id.empty()) head.fields.set("Idempotency-Operation", id);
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
    upstream_.prepare(std::move(head), body_, request_.upstream().handoff);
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
    return policy_.stores_requests() ? OnRefused::fail : OnRefused::retry;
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
    // As after any timeout, the upstream may still be processing the request.
    if (failure_ && is_ended_early_) failure_ = core::Failure{core::Failure::Cause::timeout};
    result.failure = failure_;
    result.is_withheld = is_withheld_;
    if (result.failure) {
        if (!is_ended_early_) stream_ended_.set();  // The reset below is not a disconnect of the client.
        // Abort the response now, because the store write may be slow.
        if (relay_) relay_->fail(proxy::problem_kind(*result.failure));
        const bool is_timeout = result.failure->cause == core::Failure::Cause::timeout;
        if (is_timeout && !is_ended_early_ && attempt_.classify(request_, result) == core::Disposition::unknown)
            result.connection = co_await upstream_.detach();
    }
    co_await upstream_.finish();
    if (watcher_) co_await stop_watching();
    result.stays_in_flight = result.connection && core::stays_in_flight(policy_);
    if (result.stays_in_flight && (policy_.expose_token || !attempt_.has_valid_lease())) {
        const bool has_winner = co_await attempt_.find_winner(request_);
        result.stays_in_flight = !has_winner;
    }
    co_return std::move(result);
}

/// Reads the body into memory, unless it turns out to be long or slow.
Task<std::optional<core::Failure>> Exchange::read_body(Recording& response) {
    // A client can follow a redirect as soon as it has the head, so the key must be released before that.
    std::optional<base::SteadyClock::time_point> deadline;
    if (client_ != nullptr && !response.declared_length() && !repeats_request(request_.head(), response.head()))
        deadline = base::SteadyClock::now() + max_buffering_time;

    auto part = upstream_.read_available();
    while (part) {
        response.append(part->data);
        if (response.is_streamed() || must_stream(response)) break;
        if (part->last) {
            response.end(upstream_.stream().trailers());
            co_return std::nullopt;
        }
        auto wait = codec::Timeout::max();
        if (deadline) wait = std::chrono::ceil<codec::Timeout>(*deadline - base::SteadyClock::now());
        if (wait.count() <= 0) break;
        part = co_await upstream_.read(wait);
        if (part && part->data.empty() && !part->last) break;
    }
    if (!part) co_return part.error();
    co_return co_await stream_body(response, part->last);
}

/// Stores the body at the upstream's pace, and queues all but its last part for the client. `is_last` is true if the
/// whole body has been read. Leaves the response incomplete if the record already holds another one.
Task<std::optional<core::Failure>> Exchange::stream_body(Recording& response, bool is_last) {
    auto& engine = attempt_.engine();
    // The response cannot be replaced after its head is sent, so first check whether the record is already completed.
    if (policy_.expose_token || !attempt_.has_valid_lease()) {
        const bool has_winner = co_await attempt_.find_winner(request_);
        if (has_winner) co_return std::nullopt;
    }
    const auto buffered = response.start_streaming(attempt_.facts());
    const auto length = response.declared_length();
    if (client_ != nullptr)
        relay_ = std::make_unique<ResponseRelay>(engine.executor, *client_, response.head(), length, is_last);
    if (relay_ && !is_last && !length) watcher_.emplace(engine.executor, watch_client());
    const bool may_replay = length.value_or(0) <= policy_.record.body_limit;

    const auto deadline = base::SteadyClock::now() + in_flight_window(request_);
    codec::BodyPart part{buffered, is_last};
    while (!part.last) {
        co_await response.store_chunks(request_, engine.store, attempt_.token());
        using WhenFull = ResponseRelay::WhenFull;
        const auto when_full = may_replay && !response.is_discarded() ? WhenFull::abort : WhenFull::wait;
        if (relay_) co_await relay_->push(part.data, when_full);
        // Stop reading a body that is neither recorded nor relayed, because it might never end. A late response has a
        // time limit instead, and only its end may change the unknown outcome.
        const bool is_relayed = client_ != nullptr && !client_->client.disconnected();
        if (!is_late_ && !is_relayed && response.is_discarded() && must_stream(response)) break;
        // A receiver that hangs but sends heartbeats would otherwise keep a delivery in flight indefinitely.
        if (client_ == nullptr && base::SteadyClock::now() > deadline)
            co_return core::Failure{core::Failure::Cause::timeout};
        const auto next = co_await upstream_.read();
        if (!next) co_return next.error();
        part = *next;
        response.append(part.data);
    }
    stream_ended_.set();
    response.end(upstream_.stream().trailers());
    if (relay_) relay_->set_last_part(part.data, response.trailers());
    co_await upstream_.finish();
    co_await response.store_chunks(request_, engine.store, attempt_.token());
    co_return std::nullopt;
}

/// Returns true if the response must be streamed regardless of how quickly it arrives.
bool Exchange::must_stream(Recording& response) const {
    return response.size() > std::min<std::uint64_t>(chunk_bytes, policy_.record.body_limit) ||
           is_event_stream(response.head());
}

Task<void> Exchange::watch_client() {
    using namespace asio::experimental::awaitable_operators;
    Timer timer(attempt_.engine().executor, Timer::time_point::max());
    co_await (end_if_abandoned() || stream_ended_.wait(timer));
    client_->client.on_shedding({});
    client_->client.protect_from_shedding(true);
}

/// Waits for the client to disconnect, and then cancels the upstream request at a deadline, or when the pool or a
/// budget is full. The relay continues until then, because the client may have closed only its side of the connection.
Task<void> Exchange::end_if_abandoned() {
    auto& client = client_->client;
    constexpr codec::Timeout no_grace{0};
    co_await client.stream().wait_disconnect(no_grace);
    if (stream_ended_.is_set()) co_return;
    attempt_.on_preemptible(policy_);
    // An ordinary response may be about to end. A request that needs the connection waits for longer than this.
    Timer timer(attempt_.engine().executor, std::min(max_preemption_delay, request_.upstream().timeouts.connect / 2));
    co_await timer.async_wait(use_task);
    client.mark_abandoned();
    async::Semaphore::Preemption preemption(request_.worker_config.pool(request_.route.upstream).permits());
    client.protect_from_shedding(false);
    client.on_shedding([this] { end_early("the proxy is overloaded"); });
    const auto window = in_flight_window(request_);
    const auto preempted = co_await preemption.signal.get_within(window);
    end_early(preempted ? "the connection pool is full" : "it did not finish in time");
    // The registration must last until the connection is released, or the pool would also end the next stream.
    timer.expires_at(Timer::time_point::max());
    co_await stream_ended_.wait(timer);
}

void Exchange::end_early(std::string_view cause) {
    if (stream_ended_.is_set() || std::exchange(is_ended_early_, true)) return;
    request_.warn("abandoned stream on route",
                  fmt::format("ended a response whose client had disconnected, because {}; key_hash {}", cause,
                              request_.info.key_hash));
    upstream_.cancel({});
}

Task<void> Exchange::stop_watching() {
    stream_ended_.set();
    return watcher_->join();
}

Task<void> Exchange::abort() {
    if (watcher_) co_await stop_watching();
    co_await upstream_.finish();
    if (relay_) co_await relay_->abort();
}

/// Implements read_late_response().
class LateReader {
 public:
    LateReader(const proxy::RouteContext& request, Attempt& attempt, UpstreamResult& result, WhenPoolFull when_full)
        : request_(request),
          attempt_(attempt),
          result_(result),
          exchange_(request, attempt, *std::exchange(result.connection, std::nullopt), window_) {
        if (when_full == WhenPoolFull::keep) return;
        preemption_.emplace(request.worker_config.pool(request.route.upstream).permits());
        attempt.on_preemptible(*request.route.policy);
    }

    Task<void> read() {
        watchdog_.emplace(attempt_.engine().executor, result_.stays_in_flight ? watch_in_flight() : watch_unknown());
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
        result_.failure.reset();
        request_.warn("late response on route",
                      fmt::format("upstream response (status {}) arrived after the timeout; key_hash {}",
                                  result_.response->stored()->status, request_.info.key_hash));
    }

    Task<void> stop() {
        co_await exchange_.upstream_.finish();
        signal().set(false);
        if (watchdog_) co_await watchdog_->join();
    }

 private:
    /// Returns the signal that ends the watchdog. Its value is true after a preemption, and false after stop().
    async::OneShot<bool>& signal() { return preemption_ ? preemption_->signal : stopped_; }

    /// The upstream can commit its response without sending it. Duplicates in this process would not see that response,
    /// because they do not read the store while the attempt is in flight.
    Task<void> watch_in_flight() {
        const auto deadline = base::SteadyClock::now() + window_;
        const auto interval = request_.route.policy->expose_token ? commit_poll_interval : window_;
        for (bool has_winner = false; !has_winner;) {
            const auto preempted = co_await signal().get_within(interval);
            if (preempted.value_or(false))
                request_.warn("slow attempt on route",
                              "stopped waiting for the response, because the connection pool is full; a retry executes "
                              "again; see pool.max_connections; key_hash " +
                                  request_.info.key_hash);
            if (signal().is_set() || base::SteadyClock::now() >= deadline) break;
            has_winner = co_await attempt_.find_winner(request_);
        }
        exchange_.upstream_.cancel({});
    }

    Task<void> watch_unknown() {
        auto& draining = attempt_.engine().draining;
        co_await signal().get_within(window_, &draining);
        const auto grace = std::min(late_window_in_drain, request_.server().timeouts.drain / 2);
        if (draining.is_set()) co_await signal().get_within(grace);
        exchange_.upstream_.cancel({});
    }

    const proxy::RouteContext& request_;
    Attempt& attempt_;
    UpstreamResult& result_;
    const codec::Timeout window_ =
        result_.stays_in_flight ? in_flight_window(request_) : std::max(min_late_window, request_.response_timeout());
    std::optional<async::Semaphore::Preemption> preemption_;
    async::OneShot<bool> stopped_{attempt_.engine().executor};
    Exchange exchange_;
    std::optional<async::ChildTask> watchdog_;
};

Task<void> read_late_response(const proxy::RouteContext& request, Attempt& attempt, UpstreamResult& result,
                              WhenPoolFull when_full) {
    LateReader reader(request, attempt, result, when_full);
    auto reading = async::on_exception(reader.read(), [&reader] { return reader.stop(); });
    co_await std::move(reading);
}

namespace {

/// Owns what an attempt needs after its request has ended.
class BackgroundAttempt {
 public:
    BackgroundAttempt(const proxy::RouteContext& ended, Attempt attempt, UpstreamResult& result)
        : config_(ended.worker_config),
          head_(ended.head()),
          request_{ended.process, config_, head_, info_, ended.route_index},
          attempt_(std::move(attempt)),
          result_{.response = std::move(result.response),
                  .failure = result.failure,
                  .connection = std::exchange(result.connection, std::nullopt),
                  .stays_in_flight = result.stays_in_flight} {
        info_.key_hash = ended.info.key_hash;
        info_.tracing.span = ended.info.tracing.span;
    }

    static Task<void> run(std::unique_ptr<BackgroundAttempt> self) {
        auto& result = self->result_;
        auto& pool = self->config_.pool(self->request_.route.upstream);
        const auto permit = result.stays_in_flight ? pool.reserve_overdue() : nullptr;
        const auto when_full = permit ? WhenPoolFull::keep : WhenPoolFull::give_up;
        co_await read_late_response(self->request_, self->attempt_, result, when_full);
        if (result.stays_in_flight || !result.failure) co_await self->attempt_.finish(self->request_, result);
    }

 private:
    const proxy::WorkerConfig config_;  ///< This copy keeps the pool and the route valid across a reload.
    const http::RequestHead head_;
    telemetry::RequestInfo info_;
    const proxy::RouteContext request_;
    Attempt attempt_;
    UpstreamResult result_;
};

}  // namespace

void finish_in_background(const proxy::RouteContext& request, Attempt&& attempt, UpstreamResult& result) {
    auto& tasks = attempt.engine().tasks;
    tasks.spawn(BackgroundAttempt::run(std::make_unique<BackgroundAttempt>(request, std::move(attempt), result)));
}

void continue_if_timed_out(const proxy::RouteContext& request, Attempt&& attempt, UpstreamResult& result,
                           const Finished& finished) {
    const bool owns_record = finished.write == Finished::Write::applied || finished.write == Finished::Write::deferred;
    if (result.connection && owns_record) finish_in_background(request, std::move(attempt), result);
    result.connection.reset();
}

}  // namespace oncegate::idempotency
