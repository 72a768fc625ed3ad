#include "idempotency/delivery/job.hpp"

#include <fmt/format.h>

#include <limits>

#include "base/clock.hpp"
#include "core/record/ordering.hpp"
#include "core/record/retry_schedule.hpp"
#include "http/routing/rewrite.hpp"
#include "idempotency/late_response.hpp"
#include "idempotency/store_call.hpp"
#include "proxy/filters/signature_auth.hpp"
#include "proxy/request_log.hpp"

namespace oncegate::idempotency {

namespace {

using std::chrono::milliseconds;
using DeliveryLabel = telemetry::Metrics::Delivery;
using EntityLock = store::LockEntity::Status;

/// The maximum number of concurrent background deliveries per route and thread.
constexpr std::size_t max_concurrent_deliveries = 32;
constexpr milliseconds min_lock_backoff{20};
constexpr milliseconds max_lock_backoff{500};
/// A message that waits for an earlier one is normally made due by wake_next(). It also becomes due after a delay in
/// this range, because a process can crash before that call and an operator can remove the earlier message.
constexpr milliseconds min_waiting_delay{5'000};
constexpr milliseconds max_waiting_delay{30'000};

/// Returns how many of the upstream's `connections` for deliveries the request's route may use. The routes have equal
/// shares, so that a receiver that hangs does not stop the others. A share is at least a quarter, because most routes
/// are usually idle.
std::size_t route_share(const proxy::RouteContext& request, std::size_t connections) {
    const auto routes = std::ranges::count_if(request.config().routes, [&](const config::Route& route) {
        return route.upstream == request.route.upstream && route.policy && route.policy->stores_requests();
    });
    return std::min(max_concurrent_deliveries, connections / std::clamp<std::size_t>(routes, 1, 4));
}

core::RecordId entity_of(const store::StoredRequest& request) {
    core::RecordId id{};
    std::copy_n(request.entity.begin(), id.size(), id.begin());
    return id;
}

/// Builds a Reschedule command. If `delay` is nullopt, the command marks the request as a dead letter.
store::Reschedule reschedule(const store::FencingToken& token, std::optional<milliseconds> delay, core::Cause cause) {
    return {.id = token.id,
            .created_ms = token.created_ms,
            .after = delay,
            .cause = std::move(cause),
            .attempt = token.attempt};
}

/// Sets the fields of the access log that describe the response, as they would be for a client.
void describe_result(telemetry::RequestInfo& info, const UpstreamResult& result) {
    info.outcome = telemetry::Outcome::forwarded;
    const auto response = result.response ? result.response->stored() : nullptr;
    if (result.failure) {
        const auto problem = result.error().problem;
        info.outcome = proxy::outcome_of(problem.kind);
        info.status = core::default_status(problem.kind);
        info.rejection = problem.detail;
        if (!response || !result.response->is_streamed()) return;
    }
    info.status = response->status;
    for (const auto* fields : {&response->fields, &response->trailers}) {
        if (const auto code = fields->find("grpc-status")) info.grpc_status = base::parse_integer<unsigned>(*code);
    }
}

/// Ends the attempt of an unsent message. Without `delay`, the message becomes a dead letter.
Task<void> return_to_queue(QueuedRequest message, std::optional<milliseconds> delay, core::Cause cause) {
    auto& store = message.attempt.engine().store;
    const Ending unsent = UnknownOutcome{cause};
    // An error can be ignored, because the record also enters the `unknown` state when its lease expires.
    co_await message.attempt.claim().end(unsent);
    auto command = reschedule(message.attempt.token(), delay, cause);
    command.tries = message.count_if_unsent;
    command.unless_dead_lettered = true;
    // After an error, the request keeps its previous due time.
    co_await store.execute(command);
}

}  // namespace

DeliveryJob::DeliveryJob(proxy::ProcessContext& process, const proxy::WorkerConfig& config, std::size_t route,
                         QueuedRequest message)
    : message_(std::move(message)),
      stored_(store::decode_request_head(message_.request->head).value_or(store::StoredRequestHead())),
      request_{process, config, stored_.head, info_, route} {
    http::remove_reserved_fields(
        stored_.head.fields);  // An earlier version may have stored a name that is now reserved.
    info_.route = request_.route.name;
    info_.key_hash = process.log_ids.encode_record(token_.id);
    info_.fingerprint = process.log_ids.hash_fingerprint(message_.attempt.fingerprint().digest);
    info_.tracing = telemetry::begin_trace(stored_.head.fields, config.config().tracing);
    info_.attempt = token_.attempt;
    info_.outcome = telemetry::Outcome::accepted;
    info_.bytes_in = message_.request->body.size();
}

Task<void> DeliveryJob::run(JobQueues& queues) {
    const bool is_retry = token_.attempt > 1;
    bool allowed = true;
    if (is_retry) allowed = co_await may_send_again(engine_.store, policy_, message_.attempt.fingerprint(), token_.id);
    if (!allowed) co_return co_await requeue(std::move(message_));
    if (stored_.head.method.empty()) co_return co_await give_up_unreadable();
    if (message_.request->entity.empty()) co_return co_await send(queues);
    if (is_retry) {
        // Many waiting messages can become due together, and they must not compete with the first one for the lock.
        const auto earlier = co_await find_earlier();
        if (earlier && *earlier && !(*earlier)->dead_lettered) co_return co_await wait_in_queue();
    }

    // A retry may still hold the lock from its previous attempt. It would cause a deadlock if it queued behind a
    // message that waits for this lock.
    std::optional<EntityLock> lock = EntityLock::busy;
    if (is_retry) lock = co_await try_lock_entity(std::vector<core::RecordId>());
    if (lock != EntityLock::busy) co_return co_await send_in_order(queues, lock);
    // Messages for the same entity queue locally, so that only one of them polls the store for the lock. A message
    // behind it may be the holder, because the lock belongs to a record and a superseded attempt can still acquire it.
    // Only in that case does the first message move to the end, because the messages that pass it supersede it.
    for (;;) {
        const auto entry = queues.waiting.emplace(entity(), token_.id);
        const auto permit = co_await queues.permits.acquire("order " + message_.request->entity, 1);
        queues.waiting.erase(entry);
        lock.reset();
        if (permit) lock = co_await lock_entity(queues);
        if (lock != EntityLock::deadlock) co_return co_await send_in_order(queues, lock);
    }
}

Task<void> DeliveryJob::send_in_order(JobQueues& queues, std::optional<EntityLock> lock) {
    if (!lock) co_return co_await requeue(std::move(message_));
    if (*lock == EntityLock::superseded) co_return co_await drop_superseded();
    // Only the result under the lock is reliable, because mark_sending() can mark a message for one attempt.
    const auto earlier = co_await find_earlier();
    if (!earlier) co_return co_await requeue(std::move(message_));
    if (*earlier && !(*earlier)->dead_lettered) co_return co_await wait_in_queue();
    follows_dead_letter_ = earlier->has_value();
    co_await send(queues);
}

Task<store::StoreResult<store::FindEarlierRequest::Output>> DeliveryJob::find_earlier() {
    const store::FindEarlierRequest command{entity(), message_.request->sequence, token_.created_ms};
    co_return co_await call_store(request_, engine_.store, command);
}

Task<void> DeliveryJob::wait_in_queue() {
    const milliseconds age(base::unix_time_ms() - token_.created_ms);
    const auto delay = std::clamp(age, min_waiting_delay, max_waiting_delay);
    return return_to_queue(std::move(message_), delay, {core::Cause::Kind::waiting});
}

core::RecordId DeliveryJob::entity() const { return entity_of(*message_.request); }

/// Requests the store's lock on the message's entity (its `order.entity` value). Returns nullopt on a store error.
Task<std::optional<EntityLock>> DeliveryJob::try_lock_entity(std::vector<core::RecordId> waiting) {
    const auto sort_key = core::arrival_sort_key(message_.request->sequence, token_.created_ms);
    const store::LockEntity command{entity(), sort_key, token_.id, policy_.ttl, std::move(waiting)};
    const auto lock = co_await call_store(request_, engine_.store, command);
    if (!lock) co_return std::nullopt;
    co_return *lock;
}

/// Repeats try_lock_entity() while another message holds the lock. Also returns nullopt during shutdown.
Task<std::optional<EntityLock>> DeliveryJob::lock_entity(const JobQueues& queues) {
    Timer timer(engine_.executor);
    for (auto delay = min_lock_backoff; !engine_.draining.is_set(); delay = std::min(delay * 2, max_lock_backoff)) {
        std::vector<core::RecordId> waiting;
        // A deadlock is rare, so the list is sent only after the lock has been busy for some time.
        if (delay == max_lock_backoff) {
            for (auto [entry, end] = queues.waiting.equal_range(entity()); entry != end; ++entry)
                waiting.push_back(entry->second);
        }
        const auto lock = co_await try_lock_entity(std::move(waiting));
        if (lock != EntityLock::busy) co_return lock;
        timer.expires_after(delay);
        co_await engine_.draining.wait(timer);
    }
    co_return std::nullopt;
}

Task<void> DeliveryJob::send(JobQueues& queues) {
    // The other half of the pool remains for client requests.
    const auto limit = request_.worker_config.pool(request_.route.upstream).capacity() / 2;
    const auto share = route_share(request_, limit);
    const auto route_permit = co_await queues.permits.acquire("route " + request_.route.id(), share);
    if (!route_permit) co_return co_await requeue(std::move(message_));
    const auto permit = co_await queues.permits.acquire("upstream " + request_.upstream().name, limit);
    if (!permit) co_return co_await requeue(std::move(message_));
    auto head = co_await proxy::head_for_delivery(request_, stored_.verified_scheme, message_.request->body);
    if (!head) co_return co_await requeue(std::move(message_));
    if (token_.attempt > 1) ++request_.metrics().takeovers;
    Exchange exchange(request_, message_.attempt);
    auto delivery = deliver(exchange, std::move(*head));
    co_await exchange.run_with_cleanup(std::move(delivery));
}

Task<void> DeliveryJob::deliver(Exchange& exchange, http::RequestHead head) {
    auto& attempt = message_.attempt;
    const auto& content = message_.request->body;
    const proxy::RequestBody body{content.size(), {content, true}};
    const bool is_connected = co_await exchange.connect(std::move(head), body);
    if (is_connected) {
        const bool is_marked = co_await mark_sending();
        if (!is_marked) exchange.withhold("cannot store the start of the delivery");
    }
    auto result = co_await exchange.send();
    if (result.stays_in_flight) co_await read_late_response(request_, attempt, result, WhenPoolFull::keep);
    if (previous_sequence_) co_await undo_marks(attempt.classify(request_, result));
    const auto finished = co_await attempt.finish(request_, result);
    describe_result(info_, result);
    // The decision reads the attempt, which the next call can move to a background task.
    const auto decision = core::decide_retry(policy_, attempt.fingerprint(), finished.disposition, message_.attempts,
                                             finished.retry_after);
    continue_if_timed_out(request_, std::move(attempt), result, finished);
    co_await schedule_next(finished, decision);
}

/// Stores what other instances must know if this one crashes during the attempt. Returns false if that fails.
Task<bool> DeliveryJob::mark_sending() {
    if (!message_.request->entity.empty()) {
        // The arrival time prevents a later redelivery of the dead letter. It is not stored otherwise, because it would
        // discard a concurrent message whose earlier claim was not yet visible to find_earlier().
        const auto sort_key =
            core::arrival_sort_key(message_.request->sequence, follows_dead_letter_ ? token_.created_ms : 0);
        const store::AdvanceSequence advance{entity(), sort_key, policy_.ttl};
        const auto advanced = co_await call_store(request_, engine_.store, advance);
        if (!advanced) co_return false;
        previous_sequence_ = store::AdvanceSequence{advance.entity, advanced->previous, policy_.ttl, advanced->version};
        message_.attempt.require_continuous_lease();
    }
    if (!core::sends_once(policy_, message_.attempt.fingerprint())) co_return true;
    // This route must never execute a request twice. Mark the request as a dead letter before sending it, so that no
    // instance resends it if this process crashes during the attempt.
    auto command = reschedule(token_, std::nullopt, {core::Cause::Kind::sending});
    command.maybe_executed = true;
    const auto marked = co_await call_store(request_, engine_.store, command);
    co_return marked.has_value() && *marked == store::WriteResult::applied;
}

/// Undoes mark_sending() for an ordered message whose attempt had no effect. This needs the entity lock, which the
/// attempt's final write releases: the next message compares the sequence value, and does not wait for a dead letter.
Task<void> DeliveryJob::undo_marks(core::Disposition disposition) {
    const bool is_retryable = disposition == core::Disposition::retryable;
    if ((is_retryable || disposition == core::Disposition::permanent_failure) && message_.attempt.has_valid_lease())
        co_await call_store(request_, engine_.store, *previous_sequence_);
    if (!is_retryable || !core::sends_once(policy_, message_.attempt.fingerprint())) co_return;
    const auto unmark = reschedule(token_, policy_.lease, {core::Cause::Kind::no_effect});
    co_await call_store(request_, engine_.store, unmark);
}

Task<void> DeliveryJob::schedule_next(const Finished& finished, core::RetryDecision decision) {
    using Kind = core::RetryDecision::Kind;
    if (decision.kind == Kind::done) co_return log(DeliveryLabel::delivered);
    if (finished.write == Finished::Write::superseded) co_return log(DeliveryLabel::rescheduled);

    auto command = reschedule(token_, decision.pause, finished.cause);
    if (decision.kind == Kind::dead_letter) {
        command.after = std::nullopt;
        command.maybe_executed = finished.disposition == core::Disposition::unknown;
        request_.warn("delivery on route", fmt::format("request marked as a dead letter{}: {}; key_hash {}",
                                                       command.maybe_executed ? " (it may have been executed)" : "",
                                                       core::cause_text(finished.cause), info_.key_hash));
    }
    const auto written = co_await call_store(request_, engine_.store, command);
    if (!written) engine_.finalizer.retry(command);
    log(command.after ? DeliveryLabel::rescheduled : DeliveryLabel::undelivered);
}

Task<void> DeliveryJob::give_up_unreadable() {
    const core::Cause cause{core::Cause::Kind::unreadable};
    request_.warn("delivery on route", fmt::format("request marked as a dead letter: {}; key_hash {}",
                                                   core::cause_text(cause), info_.key_hash));
    auto ending = return_to_queue(std::move(message_), std::nullopt, cause);
    co_await std::move(ending);
    log(DeliveryLabel::undelivered);
}

Task<void> DeliveryJob::drop_superseded() {
    request_.warn(
        "message ordering on route",
        "message dropped because a newer message for the same entity was already sent; key_hash " + info_.key_hash);
    Ending dropped = Completion{nullptr, {core::Cause::Kind::superseded}};
    co_await message_.attempt.end(request_, std::move(dropped));
    log(DeliveryLabel::superseded);
}

void DeliveryJob::log(DeliveryLabel result) {
    info_.delivery = telemetry::name_of(result);
    ++request_.metrics().deliveries[result];
    proxy::log_request_end(request_.process, request_.config(), stored_.head, nullptr, info_);
}

Task<bool> may_send_again(store::Store& store, const core::Policy& policy, const core::Fingerprint& stored,
                          core::RecordId id) {
    if (!core::sends_once(policy, stored)) co_return true;
    const store::FindRequest find{id};
    const auto status = co_await store.execute(find);
    if (!status || !*status) co_return false;
    co_return !(*status)->dead_lettered;
}

Task<void> requeue(QueuedRequest message) {
    return return_to_queue(std::move(message), milliseconds(0), {core::Cause::Kind::requeued});
}

Task<bool> wake_next(store::Store& store, const store::StoredRequest& request) {
    const store::FindEarlierRequest find{entity_of(request), request.sequence,
                                         std::numeric_limits<std::int64_t>::max()};
    const auto first = co_await store.execute(find);
    if (!first || !*first || (*first)->dead_lettered) co_return false;
    // A retry that is delayed after a failure must keep its delay.
    if ((*first)->cause.kind != core::Cause::Kind::waiting) co_return false;
    const store::Lookup lookup{(*first)->id};
    const auto record = co_await store.execute(lookup);
    if (!record || !*record || (*record)->state != core::State::unknown) co_return false;
    store::Reschedule command{lookup.id, (*record)->created_ms, milliseconds(0), {core::Cause::Kind::next_in_order}};
    command.attempt = (*record)->attempt;
    command.unless_dead_lettered = true;
    const auto written = co_await store.execute(command);
    co_return written.has_value() && *written == store::WriteResult::applied;
}

}  // namespace oncegate::idempotency
