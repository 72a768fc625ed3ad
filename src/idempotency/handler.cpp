#include "idempotency/handler.hpp"

#include <fmt/format.h>

#include "base/clock.hpp"
#include "base/result.hpp"
#include "config/units.hpp"
#include "core/policy/grpc.hpp"
#include "core/record/decide.hpp"
#include "core/record/scope_limit.hpp"
#include "http/field_values.hpp"
#include "idempotency/delivery/resend.hpp"
#include "idempotency/execute.hpp"
#include "idempotency/probe.hpp"
#include "idempotency/redirect.hpp"
#include "idempotency/store_call.hpp"
#include "idempotency/stored_request.hpp"
#include "proxy/filters/forward_auth.hpp"
#include "proxy/passthrough.hpp"

namespace oncegate::idempotency {

namespace {

using core::ProblemKind;
using std::chrono::milliseconds;
using std::chrono::steady_clock;

/// The bounds of the polling interval for a key that is in flight on another instance.
constexpr milliseconds min_poll_interval{10};
constexpr milliseconds max_poll_interval{40};
/// The minimum Retry-After for `unknown_outcome: hold`. An operator must resolve the record, which takes time.
constexpr milliseconds held_retry_after{30'000};
/// The maximum number of times in a row that a request re-evaluates its key without waiting. This prevents a busy loop
/// if the record keeps changing. At the limit, the client gets a 409 `in-flight` error.
constexpr int max_rounds = 100;

/// The state of the key has changed, and the handler must decide again.
struct DecideAgain {};
/// Tells the caller to forward the request without duplicate protection and without recording the response.
struct Bypass {};
using Next = std::variant<DecideAgain, Bypass, Reply>;

class Handler {
 public:
    Handler(Engine& engine, proxy::RequestContext& request, proxy::BufferedBody& body)
        : engine_(engine), request_(request), body_(body) {}

    Task<Next> run() {
        auto identity = co_await identify(engine_, request_, body_);
        if (!identity) co_return reject(std::move(identity).error());
        if (!*identity) co_return Bypass();
        identity_ = std::move(**identity);
        if (auto read = co_await body_.read(); !read) co_return reject(std::move(read).error());
        if (is_async() && body_.size() > max_stored_request_bytes) {
            const auto detail =
                fmt::format("The request body exceeds the limit of {} for asynchronous delivery. Send a smaller body.",
                            config::size_text(max_stored_request_bytes));
            co_return reject(proxy::rejection(ProblemKind::body_too_large, detail));
        }
        if (body_.is_slow_to_fingerprint(policy_.fingerprint)) {
            auto digested = co_await body_.digest_content(engine_.digest_thread);
            if (!digested) co_return reject(std::move(digested).error());
        }
        auto fingerprint = body_.fingerprint(policy_.fingerprint);
        if (!fingerprint) co_return reject(std::move(fingerprint).error());
        fingerprint_ = std::move(*fingerprint);
        request_.info.fingerprint = request_.process.log_ids.hash_fingerprint(fingerprint_.digest);
        if (policy_.in_flight.action == core::InFlightRule::Action::wait)
            wait_until_ = base::SteadyClock::now() + policy_.in_flight.wait;
        // This also applies with `store_down: pass`, because an instance must not serve settings that nobody checked.
        if (!request_.gate().enter()) co_return reject(proxy::closed_route_rejection());
        auto credentials = co_await select_record(engine_.store, request_, body_, identity_);
        if (!credentials) co_return store_failed(credentials.error());
        fingerprint_.credentials = std::move(*credentials);

        for (int round = 0; round < max_rounds; ++round) {
            if (std::exchange(waited_, false)) {
                // max_rounds only guards against a busy loop. A waiting request can see the key change owners any
                // number of times, and wait_until_ already limits the total wait, so each wait restarts the count.
                round = 0;
                if (auto allowed = co_await reauthorize(); !allowed) co_return Reply(std::move(allowed).error());
            }
            if (!existing_) existing_ = engine_.store.peek(identity_.id);
            if (!existing_) {
                if (auto found = co_await claim_or_follow(); !found) co_return std::move(found).error();
            }
            auto input = decision_input();
            if (input && !input->fingerprint_matches) input = co_await allow_for_redirects(*input);
            if (!input) co_return reject(input.error());
            auto step =
                std::visit([this](auto action) { return on(action); }, core::decide(policy_, existing_.get(), *input));
            auto next = co_await std::move(step);
            if (!std::holds_alternative<DecideAgain>(next)) co_return next;
            leave_single_flight();
        }
        co_return reject(ProblemKind::in_flight);
    }

    /// Stops coordinating with other requests in this process that have the same key (see SingleFlight). If this
    /// request is the leader and has read a finished record, the waiting duplicates receive that record. Otherwise they
    /// wake up and try to claim the key themselves.
    void leave_single_flight() {
        const bool finished = existing_ && (existing_->state == core::State::completed ||
                                            existing_->state == core::State::not_replayable);
        if (leader_ && finished) leader_->finish(existing_);
        leader_.reset();
        follower_.reset();
    }

    Task<void> bypass() {
        if (!body_.is_read()) co_return co_await proxy::passthrough(request_);
        const auto body = body_.to_forward();
        co_await proxy::passthrough(request_, &body);
    }

 private:
    /// Claims the key, unless another request in this process is already handling it. In that case, this request
    /// becomes a single-flight follower and does not query the store.
    Task<Result<void, Next>> claim_or_follow() {
        auto role = engine_.shared.single_flight.join(identity_.id, fingerprint_, engine_.executor);
        if (auto* leader = std::get_if<SingleFlight::Leader>(&role)) {
            leader_.emplace(std::move(*leader));
            return claim(request_.info.tracing.span);
        }
        follower_.emplace(std::get<SingleFlight::Follower>(std::move(role)));
        return follow();
    }

    Task<Result<void, Next>> follow() {
        if (follower_->phase() == SingleFlight::Phase::claiming) {
            existing_ = co_await follower_->wait(request_.config().store.timeout * 2);
        } else {
            auto running = std::make_shared<core::Record>();
            running->state = core::State::in_flight;
            running->fingerprint = follower_->fingerprint();
            existing_ = std::move(running);
        }
        co_return Result<void, Next>();
    }

    /// Asks the store for a claim on the key. If `existing_` is set, it is a record with an unknown outcome, and the
    /// claim starts a new attempt on that record. Sets `claim_` if the store grants the claim, and otherwise sets
    /// `existing_` to the current record.
    Task<Result<void, Next>> claim(http::SpanContext trace) {
        base::require(leader_.has_value(), "only the leader may claim a key");
        async::KeyedLimiter::Permit permit;
        const auto& target = request_.upstream();
        const auto limit =
            core::scope_limit(identity_.credentials(request_), identity_.scope, target.name, target.max_connections);
        if (limit) {
            permit = engine_.shared.in_flight_per_scope.try_acquire(limit->group, limit->requests);
            if (!permit) co_return co_await lookup_at_scope_limit();
        }
        if (policy_.stores_requests() && !stored_request_) {
            auto stored = make_stored_request(request_, upstream_head(), identity_, body_);
            if (!stored) co_return reject(std::move(stored).error());
            stored_request_ = std::move(*stored);
        }
        const PendingClaim pending(request_.route, identity_.id);
        // To take over a record, send its stored fingerprint. The store compares fingerprints as bytes, and the stored
        // one may have been computed with older `fingerprint` settings.
        auto operation = pending.operation(existing_ ? existing_->fingerprint : fingerprint_);
        operation.trace = trace;
        operation.summary = summarize(request_, identity_, body_);
        operation.request = stored_request_;
        operation.take_over_unknown =
            existing_ || (policy_.unknown_outcome == core::UnknownOutcome::retry && !is_async());
        if (existing_) operation.previous = store::ended_attempt(*existing_);
        auto result = co_await timed(request_, "claim", engine_.store.execute(std::move(operation)));
        // The registry may have cleared the mark before the record was created.
        const bool is_open = request_.gate().enter();
        if (!result) co_return claim_failed(result.error(), pending.owner());

        if (const auto* granted = std::get_if<store::Claimed>(&*result)) {
            if (!is_open && !granted->took_over) {
                // A reload has replaced the route's settings meanwhile, so a retry might not find this record.
                const store::Release release{
                    {identity_.id, pending.owner(), granted->attempt, granted->created_ms, policy_.stores_requests()}};
                co_await engine_.store.execute(release);
                co_return reject(proxy::closed_route_rejection());
            }
            granted_ = *granted;
            leader_->mark_running();
            claim_.emplace(pending.activate(engine_, std::move(*leader_), granted_));
            claim_->scope_permit = std::move(permit);
            existing_.reset();
        } else {
            existing_ = std::make_shared<const core::Record>(std::get<core::Record>(std::move(*result)));
        }
        co_return Result<void, Next>();
    }

    /// Replaces the claim if the caller has reached `max_in_flight_per_scope`. Sets `existing_` for a retry, which may
    /// not need the upstream, and rejects any other request. Writes nothing to the store.
    Task<Result<void, Next>> lookup_at_scope_limit() {
        if (!existing_) {
            auto found = co_await lookup(request_, engine_.store, identity_.id);
            if (!found) co_return reject(ProblemKind::store_unavailable);
            if (*found && ((*found)->state != core::State::tombstone || policy_.after_ttl != core::AfterTtl::execute)) {
                existing_ = std::make_shared<const core::Record>(std::move(**found));
                co_return Result<void, Next>();
            }
        }
        request_.warn("limit on route",
                      fmt::format("a caller reached max_in_flight_per_scope; key_hash {}", request_.info.key_hash));
        co_return reject(proxy::rejection(
            ProblemKind::overloaded,
            "The caller has too many requests in progress. The request was not processed. Retry with the same key.",
            429));
    }

    Next claim_failed(const store::StoreError& error, const core::OwnerToken& owner) {
        // The claim may have taken effect despite the error, so undo it. The exception is `delivery: async`: a
        // duplicate may have seen the record and told its client that the request was accepted, so it must be
        // delivered.
        if (error.certainty == store::StoreError::Certainty::uncertain && !is_async())
            engine_.finalizer.abandon_claim(identity_.id, owner);
        return store_failed(error);
    }

    Next store_failed(const store::StoreError& error) {
        const bool record_exists = existing_ || error.kind == store::StoreError::Kind::unreadable;
        const bool is_outage = error.kind != store::StoreError::Kind::incompatible;
        if (policy_.store_down != core::StoreDown::pass || !is_outage || record_exists || shadow_)
            return reject(ProblemKind::store_unavailable);
        ++request_.metrics().unrecorded;
        request_.response_fields.add("Idempotency-Recorded", "false");
        return Bypass();
    }

    Result<core::DecisionInput, proxy::Rejection> decision_input(bool is_same_caller = false) {
        core::DecisionInput input;
        if (!existing_) return input;
        const auto& stored = existing_->fingerprint;
        request_.info.differing_credential.clear();
        input.credentials_match = is_same_caller || existing_->state == core::State::tombstone ||
                                  stored.credentials == fingerprint_.credentials ||
                                  check_credentials(request_, identity_, *existing_);
        // Fingerprint this request with the settings saved in the record, so that a retry still matches after the
        // route's `fingerprint` settings change.
        if (comparable_fingerprint().spec != stored.spec) {
            if (const auto rule = core::parse_fingerprint_spec(stored.spec)) {
                auto recomputed = body_.fingerprint(*rule);
                if (!recomputed) return recomputed.error();
                recomputed_ = std::move(*recomputed);
            }
        }
        input.fingerprint_matches =
            comparable_fingerprint().digest == stored.digest && comparable_fingerprint().spec == stored.spec;
        input.may_wait = existing_->state == core::State::in_flight && !shadow_ && remaining_wait() > milliseconds(0);
        return input;
    }

    /// Revises `input` if this request and the record are steps of the same series of redirects. The result never lets
    /// the request be forwarded.
    Task<Result<core::DecisionInput, proxy::Rejection>> allow_for_redirects(core::DecisionInput input) {
        const auto state = existing_->state;
        if (is_async() || !core::differs_in_target(existing_->fingerprint, comparable_fingerprint())) co_return input;
        auto redirect = co_await find_redirect(request_, engine_.store, identity_.id, comparable_fingerprint().digest);
        if (redirect && *redirect) {
            leave_single_flight();  // Duplicates must not receive the redirect as the record of the key.
            // The request may have cookies from the final response, which the redirect's record does not know.
            const auto now = base::SystemClock::now().time_since_epoch() / std::chrono::seconds(1);
            const bool is_same_caller =
                input.credentials_match && core::has_same_caller(identity_.key, **redirect, *existing_, now);
            existing_ = *redirect;
            co_return decision_input(is_same_caller);
        }
        if (redirect && input.credentials_match && (state == core::State::in_flight || state == core::State::unknown))
            redirect = co_await find_redirect(request_, engine_.store, identity_.id, existing_->fingerprint.digest);
        if (!redirect) co_return proxy::rejection(ProblemKind::store_unavailable);
        if (!*redirect) co_return input;
        // A duplicate holds the key at the old target while this request follows the redirect.
        if (state == core::State::unknown) co_return key_rejection(ProblemKind::outcome_unknown);
        input.fingerprint_matches = true;
        co_return input;
    }

    // One overload for each result of core::decide().

    Task<Next> on(core::Forward) {
        existing_.reset();
        // Forward does not imply that this request owns the key. A takeover may have lost the race to another request,
        // a follower may have woken up without a record, or the record may have just expired. Forwarding without a
        // claim could execute the request twice, so the next round tries to claim the key again.
        if (!claim_) co_return DecideAgain();
        log_claim();
        if (is_async()) {
            engine_.deliveries->enqueue({request_.route.id(), fingerprint_, std::move(*claim_), stored_request_});
            if (policy_.order) {
                // The arrival order is recorded in milliseconds, and the sender's next message must get a later time.
                Timer timer(engine_.executor, milliseconds(1));
                co_await timer.async_wait(as_result);
            }
            co_return Reply(Acknowledged());
        }
        request_.info.attempt = granted_.attempt;
        auto recorder = take_claim();
        Execution execution(engine_.store, request_, recorder);
        auto reply = co_await execution.forward(upstream_head(), body_.to_forward());
        const auto* response = std::get_if<FirstResponse>(&reply);
        const auto disposition = recorder.result().disposition;
        if (response != nullptr && repeats_request(request_.head(), response->head) &&
            (disposition == core::Disposition::release || disposition == core::Disposition::unknown)) {
            auto operation = PendingClaim(request_.route, identity_.id).operation(fingerprint_);
            operation.summary = summarize(request_, identity_, body_);
            const bool is_recorded = co_await record_redirect(engine_, request_, operation, response->stored);
            // Without the record, a retry would be told to use a new key after the new target has executed it.
            if (!is_recorded && policy_.store_down != core::StoreDown::pass)
                reply = proxy::rejection(ProblemKind::store_unavailable,
                                         "The upstream's redirect could not be recorded. Retry with the same key.");
        }
        co_return std::move(reply);
    }

    Task<Next> on(core::Replay) {
        if (!shadow_) co_return Reply(Replayed{existing_});
        const bool refreshes = policy_.replay.mode == core::ReplayRule::Content::refresh;
        co_return shadow(refreshes ? telemetry::Outcome::refreshed : telemetry::Outcome::replayed);
    }

    Task<Next> on(core::Accept) {
        const auto deliver = co_await prepare_resend(request_, engine_.store, identity_.id, *existing_);
        if (!deliver) co_return reject(deliver.error());
        if (!*deliver) co_return Reply(Acknowledged());
        const core::TakeOver take_over;
        co_return co_await on(take_over);
    }

    Task<Next> on(core::Reject action) { co_return reject(action.kind); }

    Task<Next> on(core::Wait) {
        waited_ = true;
        if (!follower_) co_return co_await poll_store();
        if (!follower_->reserve(core::InFlightRule::max_waiters)) co_return reject(ProblemKind::in_flight);
        existing_ = co_await follower_->wait(remaining_wait(), &engine_.draining);
        co_return DecideAgain();
    }

    Task<Next> on(core::TakeOver) {
        if (auto claimed = co_await claim(request_.info.tracing.span); !claimed) co_return std::move(claimed).error();
        co_return co_await forward();
    }

    Task<Next> on(core::RecordFailure) {
        if (shadow_) co_return shadow(telemetry::Outcome::bad_gateway);
        if (auto claimed = co_await claim(existing_->trace); !claimed) co_return std::move(claimed).error();
        if (!claim_ || !granted_.took_over) co_return co_await forward();
        auto recorder = take_claim();
        Execution execution(engine_.store, request_, recorder);
        const core::Failure failure{core::Failure::Cause::broken, http::SendState::maybe_processed};
        co_return co_await execution.record_failure(failure);
    }

    /// Asks the upstream whether it executed the earlier attempt (`unknown_outcome: ask`). The key is claimed first, so
    /// that no other request with this key queries the upstream or is forwarded at the same time.
    Task<Next> on(core::Probe) {
        if (shadow_) co_return shadow(telemetry::Outcome::outcome_unknown);
        const auto unknown = existing_;
        if (auto claimed = co_await claim(unknown->trace); !claimed) co_return std::move(claimed).error();
        if (!claim_ || !granted_.took_over) co_return co_await forward();

        auto recorder = take_claim();
        // The request may have waited for the upstream, so it can have been sent as late as the end of its lease.
        const milliseconds age(unknown->now_ms - unknown->lease_until_ms);
        auto probe = co_await probe_outcome(request_, identity_.key, std::max(age, milliseconds(0)));
        if (probe.result == core::ProbeResult::done) {
            Execution execution(engine_.store, request_, recorder);
            co_return co_await execution.record_probe_response(std::move(probe.response));
        }
        const bool not_done = probe.result == core::ProbeResult::not_done;
        FinalWrite write = store::Release{recorder.claim().token};
        if (!not_done) {
            // The outcome is still unknown. Return the record to the earlier attempt, so that a late response to that
            // attempt can still be recorded.
            const auto* reason =
                probe.result == core::ProbeResult::not_yet
                    ? "outcome probe found no result, but the upstream may still be processing the request"
                    : "outcome probe could not determine whether the upstream executed the request";
            write = store::MarkUnknown{recorder.claim().token, reason, store::ended_attempt(*unknown)};
        }
        co_await recorder.finalize(std::move(write));
        if (!not_done || recorder.result().write != AttemptResult::Write::applied)
            co_return reject(ProblemKind::outcome_unknown);
        ++request_.metrics().takeovers;
        co_return DecideAgain();
    }

    Task<Next> forward() { return on(core::Forward()); }

    /// Waits for a request that is in flight on another instance.
    Task<Next> poll_store() {
        leader_->mark_running();
        Timer timer(engine_.executor);
        auto last_poll = base::SteadyClock::now();
        for (auto interval = min_poll_interval;; interval = std::min(interval * 2, max_poll_interval)) {
            const auto earliest = base::SteadyClock::now() + std::min(min_poll_interval, remaining_wait());
            timer.expires_at(std::max(last_poll + std::min(interval, remaining_wait()), earliest));
            co_await engine_.draining.wait(timer);
            last_poll = base::SteadyClock::now();
            auto found = co_await lookup(request_, engine_.store, identity_.id);
            if (!found) co_return reject(ProblemKind::store_unavailable);
            if (*found && (*found)->state == core::State::in_flight && remaining_wait() > milliseconds(0)) continue;
            // If the record is gone or its outcome is unknown, clear `existing_` so that run() tries to claim the key
            // again.
            const bool can_decide = *found && (*found)->state != core::State::unknown;
            existing_ = can_decide ? std::make_shared<const core::Record>(std::move(**found)) : nullptr;
            co_return DecideAgain();
        }
    }

    /// Repeats authorization after a wait, during which access may have been revoked or the identity may have changed.
    Task<Result<void, proxy::Rejection>> reauthorize() {
        auto authorized = co_await proxy::authorize(request_);
        // Discard the copy of the request that was prepared for storage, because it has the old authorization headers.
        stored_request_.reset();
        if (!authorized || !request_.authorization ||
            core::auth_scope_matches(policy_.scope, identity_.scope, *request_.authorization))
            co_return authorized;
        auto changed =
            proxy::rejection(ProblemKind::in_flight,
                             "The authenticated identity changed while the request was waiting. Retry the request.");
        changed.problem.retry_after = policy_.in_flight.retry_after;
        co_return changed;
    }

    Next reject(ProblemKind kind) { return reject(key_rejection(kind)); }

    proxy::Rejection key_rejection(ProblemKind kind) const {
        if (kind == ProblemKind::key_reused && !shadow_ &&
            core::differs_in_spelling(existing_->fingerprint, comparable_fingerprint()))
            return proxy::rejection(
                ProblemKind::bad_request,
                "The idempotency key was first used with another spelling of this path. This request "
                "was not processed. Retry with the same key and exactly the original path.");
        auto error = proxy::rejection(kind);
        auto& problem = error.problem;
        if (kind == ProblemKind::key_reused) {
            problem.status = policy_.fingerprint.mismatch_status;
            const auto part = core::differing_part(existing_->fingerprint, comparable_fingerprint());
            if (!part.empty())
                problem.detail = fmt::format(
                    "The idempotency key was already used for a request whose {} differs. Use a new key for a "
                    "different request.",
                    part);
        } else if (kind == ProblemKind::in_flight || kind == ProblemKind::outcome_unknown) {
            const bool held =
                kind == ProblemKind::outcome_unknown && policy_.unknown_outcome == core::UnknownOutcome::hold;
            problem.retry_after = std::max(policy_.in_flight.retry_after, held ? held_retry_after : milliseconds(0));
        }
        return error;
    }

    /// Returns an error reply. In shadow mode, idempotency errors such as a reused key are only logged and counted, and
    /// the request is forwarded. General errors, such as an oversized body, still reject the request.
    Next reject(proxy::Rejection error) {
        const auto outcome = proxy::outcome_of(error.problem.kind);
        if (shadow_ && outcome != telemetry::Outcome::rejected) return shadow(outcome);
        return Reply(std::move(error));
    }

    Next shadow(telemetry::Outcome would_be) {
        request_.info.would_be = would_be;
        ++request_.metrics().shadowed[would_be];
        return Bypass();
    }

    void log_claim() {
        if (granted_.took_over) ++request_.metrics().takeovers;
        if (granted_.after_expiry) {
            ++request_.metrics().expired_key_retries;
            request_.warn("expired key on route",
                          fmt::format("key reused after its ttl; executing the request as a new request; key_hash {}",
                                      request_.info.key_hash));
        }
        if (granted_.took_over || policy_.suspect_window.count() == 0) return;
        const auto content_id =
            core::make_record_id(identity_.scope, std::string(fingerprint_.digest.begin(), fingerprint_.digest.end()));
        const auto earlier = engine_.shared.duplicates.detect(content_id, identity_.id, policy_.suspect_window);
        if (!earlier) return;
        ++request_.metrics().suspected_duplicates;
        request_.warn(
            "suspected duplicate on route",
            fmt::format("request matches a recent request with a different key; key_hash {}; previous key_hash {}",
                        request_.info.key_hash, request_.process.log_ids.encode_record(*earlier)));
        if (shadow_) request_.response_fields.add("Idempotency-Suspected", "true");
    }

    http::RequestHead upstream_head() const {
        auto head = request_.upstream_head();
        head.fields.remove("Upgrade");
        if (policy_.record.accept_encoding == core::AcceptEncoding::identity && !shadow_)
            head.fields.set("Accept-Encoding", "identity");
        if (http::is_grpc(request_.head().fields) && !shadow_)
            core::prepare_keyed_grpc_call(policy_.record, head.fields);
        return head;
    }

    Recorder take_claim() {
        auto active_claim = std::move(*claim_);
        claim_.reset();
        return {engine_, request_, fingerprint_, std::move(active_claim)};
    }

    /// Returns how much longer this duplicate may wait for the original request. Returns zero during a graceful
    /// shutdown, so that the client retries on another instance.
    milliseconds remaining_wait() const {
        if (engine_.draining.is_set()) return milliseconds(0);
        return std::max(std::chrono::floor<milliseconds>(wait_until_ - base::SteadyClock::now()), milliseconds(0));
    }

    const core::Fingerprint& comparable_fingerprint() const { return recomputed_ ? *recomputed_ : fingerprint_; }
    bool is_async() const { return policy_.delivery == core::Delivery::async; }

    Engine& engine_;
    proxy::RequestContext& request_;
    const core::Policy& policy_ = *request_.route.policy;
    const bool shadow_ = policy_.mode == core::Mode::shadow;
    proxy::BufferedBody& body_;
    RequestIdentity identity_;
    core::Fingerprint fingerprint_;
    /// This request's fingerprint, recomputed with the settings saved in `existing_` if they differ from the route's.
    std::optional<core::Fingerprint> recomputed_;
    std::shared_ptr<const store::StoredRequest> stored_request_;
    steady_clock::time_point wait_until_{};
    bool waited_ = false;

    // The state of the key in the current round of run().
    std::optional<SingleFlight::Leader> leader_;
    std::optional<SingleFlight::Follower> follower_;
    std::shared_ptr<const core::Record> existing_;
    std::optional<ActiveClaim> claim_;
    store::Claimed granted_;
};

}  // namespace

Task<void> handle(Engine& engine, proxy::RequestContext& request, proxy::BufferedBody* buffered) {
    request.info.outcome = telemetry::Outcome::rejected;  // The outcome to log if a drain aborts the request.
    proxy::BufferedBody unread(request);
    Handler handler(engine, request, buffered != nullptr ? *buffered : unread);
    auto next = co_await handler.run();
    // Wake any waiting duplicates before sending the response, so that a slow client cannot delay them.
    handler.leave_single_flight();
    auto* reply = std::get_if<Reply>(&next);
    auto response = reply != nullptr ? send_reply(request, engine.store, *reply) : handler.bypass();
    co_await std::move(response);
}

}  // namespace oncegate::idempotency
