#include "idempotency/delivery/job.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "core/record/retry_schedule.hpp"
#include "http/target.hpp"
#include "idempotency/execute.hpp"
#include "net/absent_stream.hpp"
#include "proxy/request_log.hpp"
#include "telemetry/trace_context.hpp"

namespace oncegate::idempotency {

using std::chrono::milliseconds;

namespace {

/// So many at a time go to one upstream from one worker, and never more than half of its connections: clients come
/// first.
constexpr std::size_t at_once_max = 32;

/// Between two questions whose turn it is.
constexpr milliseconds lock_backoff_min{20};
constexpr milliseconds lock_backoff_max{500};

std::size_t at_once(const config::Upstream& upstream, proxy::Place place) {
    return std::min(at_once_max, proxy::per_worker_limit(upstream.max_connections, place.index, place.workers) / 2);
}

/// An attempt that ends sooner is over before the hold on a request that was taken from the store (Deliverer).
constexpr milliseconds short_attempt{45'000};

/// What a record says whose message came too late.
constexpr std::string_view overtaken_reason = "dropped: a newer message about the same entity was delivered before";

}  // namespace

Delivery::Delivery(proxy::Worker& worker, async::KeyedSemaphore& lanes, std::shared_ptr<proxy::WorkerConfig> generation,
                   std::size_t route, QueuedRequest parcel)
    : worker_(worker),
      lanes_(lanes),
      generation_(std::move(generation)),
      parcel_(std::move(parcel)),
      created_ms_(parcel_.held.created_ms),
      message_(read_kept_head(*parcel_.request).value_or(StoredRequestHead())),
      nobody_(net::make_absent_stream(worker.executor)),
      client_(nobody_, message_.head, http::Framing(), generation_->config().server, worker.shared.draining),
      request_{worker, *generation_, client_, report_, route, generation_->config().routes[route]} {
    report_.route = request_.route.name;
    report_.method = message_.head.method;
    report_.path = http::split_target(message_.head.target).path;
    report_.key_hash = worker.shared.log_names.of_record(parcel_.ticket.id);
    report_.fingerprint = worker.shared.log_names.of_fingerprint(parcel_.ticket.fingerprint.digest);
    report_.tracing = telemetry::begin_trace(message_.head.fields, generation_->config().tracing);
    report_.attempt = parcel_.held.hold.attempt;
    report_.outcome = telemetry::Outcome::accepted;
    report_.bytes_in = parcel_.request->body.size();
}

Task<void> Delivery::run() {
    const auto& entity = parcel_.request->entity;
    if (entity.empty()) co_return co_await send();
    // One after the other here, so that only the first of them asks the store whose turn it is.
    const auto first = co_await lanes_.enter("order " + entity, 1);
    auto turn = Turn::none;
    if (first) turn = co_await take_turn();
    switch (turn) {
        case Turn::ours: co_return co_await send();
        case Turn::overtaken: co_return co_await drop();
        case Turn::none: co_return co_await put_back();
    }
}

Task<Delivery::Turn> Delivery::take_turn() {
    store::LockEntity wanted;
    std::copy_n(parcel_.request->entity.begin(), wanted.entity.size(), wanted.entity.begin());
    wanted.sequence = parcel_.request->sequence;
    wanted.id = parcel_.ticket.id;
    wanted.remember = policy().ttl;
    Timer timer(worker_.executor);
    for (auto pause = lock_backoff_min; !worker_.shared.draining; pause = std::min(pause * 2, lock_backoff_max)) {
        const auto turn = co_await worker_.store->execute(wanted);
        if (turn.has_error()) {
            worker_.shared.log.limited("store", turn.error().detail);
            break;
        }
        if (*turn == store::LockEntity::Turn::overtaken) co_return Turn::overtaken;
        if (*turn == store::LockEntity::Turn::taken) {
            auto& delivered = parcel_.held.delivered.emplace();
            delivered.entity = wanted.entity;
            delivered.sequence = wanted.sequence;
            delivered.remember = wanted.remember;
            co_return Turn::ours;
        }
        timer.expires_after(pause);
        co_await timer.async_wait(as_result);
    }
    co_return Turn::none;
}

Task<void> Delivery::send() {
    const auto& upstream = request_.upstream();
    const auto place = co_await lanes_.enter("upstream " + upstream.name, at_once(upstream, worker_.place));
    if (!place) co_return co_await put_back();
    const bool noted = co_await announce();
    if (!noted || body_.append(parcel_.request->body)) co_return co_await put_back();
    parcel_.request.reset();
    if (report_.attempt > 1) telemetry::Metrics::takeover(request_.counts());

    Outgoing message{message_.head, message_.framing, body_};
    auto ending = co_await attempt_held(request_, parcel_.ticket, std::move(parcel_.held), std::move(message));
    co_await follow(std::move(ending));
}

/// Whatever ends this process from here on: what may have been done once is not sent again where the policy says so.
/// And while it is on its way nobody need look at it.
Task<bool> Delivery::announce() {
    if (core::sends_once(policy())) {
        auto given_up = postponement(std::nullopt, "it was being sent");
        given_up.maybe_executed = true;
        const auto marked = co_await tell(std::move(given_up));
        co_return marked.has_value() && *marked == store::WriteResult::applied;
    }
    const auto& timeouts = request_.upstream().timeouts;
    const auto longest = timeouts.connect + timeouts.response;
    const bool outlasts_hold = report_.attempt > 1 && longest > short_attempt;
    if (outlasts_hold) {
        auto on_its_way = postponement(longest + short_attempt, "it is being sent");
        co_await tell(std::move(on_its_way));
    }
    co_return true;
}

Task<void> Delivery::follow(AttemptResult ending) {
    const auto sequel = core::after_attempt(policy(), ending.verdict, parcel_.attempts, ending.retry_after);
    const bool theirs = ending.moved_on && sequel.step != core::RetryDecision::Step::done;
    if (theirs) co_return write_report(telemetry::Metrics::Delivery::postponed);
    switch (sequel.step) {
        case core::RetryDecision::Step::done: co_return write_report(telemetry::Metrics::Delivery::delivered);
        case core::RetryDecision::Step::again:
            co_await postpone(postponement(sequel.pause, std::move(ending.reason)));
            co_return write_report(telemetry::Metrics::Delivery::postponed);
        case core::RetryDecision::Step::give_up: {
            auto dead_letter = postponement(std::nullopt, ending.reason);
            dead_letter.maybe_executed = ending.verdict == core::Disposition::unknown;
            const auto text =
                fmt::format("a request was given up: {}{}; key_hash {}",
                            dead_letter.maybe_executed ? "perhaps executed: " : "", ending.reason, report_.key_hash);
            worker_.shared.log.limited("deliveries of " + request_.route.name, text);
            co_await postpone(std::move(dead_letter));
            co_return write_report(telemetry::Metrics::Delivery::undelivered);
        }
    }
}

Task<void> Delivery::drop() {
    std::string text = "a message came too late: a newer one about the same entity was delivered before; key_hash ";
    worker_.shared.log.limited("order of " + request_.route.name, text.append(report_.key_hash));
    Recorder recording(request_, parcel_.ticket, std::move(parcel_.held));
    co_await recording.settle_as_dropped(std::string(overtaken_reason));
    write_report(telemetry::Metrics::Delivery::dropped);
}

Task<void> Delivery::put_back() { return idempotency::put_back(worker_, std::move(parcel_.held), parcel_.unsent); }

store::Reschedule Delivery::postponement(std::optional<milliseconds> after, std::string reason) const {
    store::Reschedule errand;
    errand.id = parcel_.ticket.id;
    errand.created_ms = created_ms_;
    errand.after = after;
    errand.reason = std::move(reason);
    errand.attempt = report_.attempt;
    return errand;
}

Task<store::StoreResult<store::WriteResult>> Delivery::tell(store::Reschedule postponement) {
    auto heard = co_await worker_.store->execute(std::move(postponement));
    if (heard.has_error()) worker_.shared.log.limited("store", heard.error().detail);
    co_return heard;
}

Task<void> Delivery::postpone(store::Reschedule errand) {
    const auto heard = co_await tell(errand);
    if (heard.has_error()) worker_.settler.later(std::move(errand));
}

void Delivery::write_report(telemetry::Metrics::Delivery result) {
    report_.delivery = telemetry::name_of(result);
    report_.status = client_.status_sent();
    report_.total = std::chrono::steady_clock::now() - began_;
    telemetry::Metrics::delivery_done(request_.counts(), result);
    worker_.shared.access_log.write(report_);
    proxy::note_end(worker_.shared, generation_->config(), client_, report_, began_);
}

Task<void> put_back(proxy::Worker& worker, ActiveClaim held, store::Reschedule::Tries tries) {
    const ActiveClaim ours(std::move(held));
    const store::MarkUnknown unsent{ours.hold, "nothing was sent: it waits for its turn"};
    co_await worker.store->mark_unknown(unsent);
    store::Reschedule errand;
    errand.id = ours.hold.id;
    errand.created_ms = ours.created_ms;
    errand.after = milliseconds(0);
    errand.reason = unsent.reason;
    errand.tries = tries;
    errand.attempt = ours.hold.attempt;
    const auto heard = co_await worker.store->execute(errand);
    // It may have been marked as given up already (Delivery::announce), with an answer that was lost.
    if (heard.has_error()) worker.settler.later(std::move(errand));
}

}  // namespace oncegate::idempotency
