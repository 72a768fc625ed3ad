#include "idempotency/acquire.hpp"

#include <fmt/format.h>

#include "base/result.hpp"
#include "core/key/content.hpp"
#include "core/record/decide.hpp"
#include "core/record/probe.hpp"
#include "core/record/redirect.hpp"
#include "core/record/scope_limit.hpp"
#include "http/target.hpp"
#include "idempotency/delivery/message.hpp"
#include "idempotency/retries/content.hpp"
#include "idempotency/retries/probe.hpp"
#include "idempotency/retries/redirect.hpp"
#include "idempotency/store_call.hpp"
#include "observe/classify.hpp"
#include "proxy/filters/forward_auth.hpp"

namespace oncegate::idempotency {

namespace {

using core::ProblemKind;
using std::chrono::milliseconds;

/// The bounds of the polling interval for a key that is in flight on another instance.
constexpr milliseconds min_poll_interval{10};
constexpr milliseconds max_poll_interval{40};
/// The maximum number of steps in a row that a request takes for its key without waiting. This prevents a busy loop
/// if the record keeps changing. At the limit, the client gets a 409 `in-flight` error.
constexpr int max_rounds = 200;

/// The key needs another decision: for `record`, or after another claim if it is null.
struct DecideAgain {
    RecordPtr record = nullptr;
    bool has_waited = false;
};
using Step = std::variant<DecideAgain, Attempt, Reply>;

enum class Limit : std::uint8_t { scope, throttle };
/// The reason for which a request may not claim its key.
using Obstacle = std::variant<async::Resource, Limit>;

/// The steps with which one request obtains its key. Each returns what it found. Between steps, the object keeps only
/// the request's role in SingleFlight and values that are expensive to compute.
class Acquisition {
 public:
    Acquisition(Engine& engine, KeyedRequest& keyed) : engine_(engine), keyed_(keyed) {
        if (policy_.in_flight.action == core::InFlightRule::Action::wait)
            wait_until_ = base::SteadyClock::now() + policy_.in_flight.wait;
        // A client without keys does not retry after a 409, and a browser shows the response to the last copy.
        if (is_content_) wait_until_ = base::SteadyClock::now() + request_.response_timeout();
    }

    /// Claims the key, unless another request in this process is already handling it. In that case, this request
    /// becomes a single-flight follower and does not query the store.
    Task<Step> claim_or_follow() {
        auto role = engine_.shared.single_flight.join(id_, keyed_.fingerprint, engine_.executor);
        if (auto* leader = std::get_if<SingleFlight::Leader>(&role)) {
            leader_.emplace(std::move(*leader));
            return claim(nullptr, request_.info.tracing.span);
        }
        follower_.emplace(std::get<SingleFlight::Follower>(std::move(role)));
        return follow();
    }

    /// Performs the action that core::decide() chooses for the key's `record`.
    Task<Step> act_on(const RecordPtr& record) {
        has_seen_record_ = true;
        is_concurrent_ = is_concurrent_ || record->state == core::State::in_flight;
        if (is_content_ && !is_concurrent_ && !awaits_probe(*record) &&
            !core::is_copy(policy_, *record, base::SteadyClock::now() - request_.info.start))
            return retire(record);
        return comparable_fingerprint().spec == record->fingerprint.spec ? compare_and_decide(record)
                                                                         : recompute_and_decide(record);
    }

    /// Stops coordinating with other requests in this process that have the same key. If this request is the leader and
    /// `record` is finished, the waiting duplicates receive it. Otherwise they try to claim the key themselves.
    void leave_single_flight(const RecordPtr& record) {
        if (leader_ && record && is_finished(*record)) leader_->finish(record);
        leader_.reset();
        follower_.reset();
    }

    /// Repeats authorization after a wait, during which access may have been revoked or the identity may have changed.
    Task<Result<void, proxy::Rejection>> reauthorize() {
        auto authorized = co_await proxy::authorize(request_);
        // Discard the copy of the request that was prepared for storage, because it has the old authorization headers.
        stored_request_.reset();
        if (!authorized || !request_.authorization ||
            core::auth_scope_matches(policy_.scope, keyed_.identity.scope, *request_.authorization))
            co_return authorized;
        auto changed =
            proxy::rejection(ProblemKind::in_flight,
                             "The authenticated identity changed while the request was waiting. Retry the request.");
        changed.problem.retry_after = core::InFlightRule::retry_after;
        co_return changed;
    }

    /// Hands the attempt to background delivery (`delivery: async`).
    Task<Reply> enqueue(Attempt attempt) {
        engine_.deliveries->enqueue({request_.route.id(), std::move(attempt), stored_request_});
        if (policy_.order) {
            // The arrival order is recorded in milliseconds, and the sender's next message must get a later time.
            Timer timer(engine_.executor, milliseconds(1));
            co_await timer.async_wait(as_result);
        }
        co_return Acknowledged();
    }

    proxy::Rejection reject(ProblemKind kind) const {
        auto error = proxy::rejection(kind);
        if (!is_comparable_ && kind == ProblemKind::not_replayable)
            error.problem.detail =
                "The idempotency key was already used, and the body of this request cannot be compared with the "
                "original. The request was not forwarded. Retry without compression.";
        if (is_content_ && kind != ProblemKind::store_unavailable)
            error.problem.detail =
                "This request was not forwarded, because it repeats a recent one whose response is not available. "
                "Check whether that request took effect before you send it again.";
        if (kind != ProblemKind::in_flight && kind != ProblemKind::outcome_unknown) return error;
        const bool held = kind == ProblemKind::outcome_unknown && policy_.unknown_outcome == core::UnknownOutcome::hold;
        error.problem.retry_after = held ? core::held_retry_after : core::InFlightRule::retry_after;
        return error;
    }

    bool is_async() const { return policy_.delivery == core::Delivery::async; }

 private:
    static Task<Step> ready(Step step) { co_return std::move(step); }

    /// A label identifies one operation, so the probe decides about a request without a key, however late it arrives.
    bool awaits_probe(const core::Record& record) const {
        return record.state == core::State::unknown && policy_.unknown_outcome == core::UnknownOutcome::ask &&
               core::probe_applies(policy_.ask, request_.head().method, request_.head().target);
    }

    Task<Step> retire(RecordPtr record) {
        const bool is_retired = co_await retire_record(engine_, keyed_, *record);
        if (!is_retired) co_return reject(ProblemKind::store_unavailable);
        co_return DecideAgain();
    }

    Task<Step> follow() {
        if (follower_->phase() == SingleFlight::Phase::running) co_return DecideAgain{follower_->running_record()};
        auto record = co_await follower_->wait(request_.config().store.timeout * 2);
        // Otherwise the duplicates would wait for a stalled store one after another.
        if (follower_->has_leader_failed()) co_return reject(ProblemKind::store_unavailable);
        co_return DecideAgain{std::move(record)};
    }

    /// Returns the attempt, or the record that prevented the claim. `previous` is as for claim_key().
    Task<Step> claim(const core::Record* previous, http::SpanContext trace) {
        base::require(leader_.has_value(), "only the leader may claim a key");
        const auto& identity = keyed_.identity;
        const auto& target = request_.upstream();
        if (const auto resource = scarce_resource()) co_return co_await lookup_or_refuse(previous, *resource);
        if (needs_description(keyed_)) {
            auto described = co_await describe_body(keyed_);
            if (!described) co_return std::move(described).error();
        }
        async::KeyedLimiter::Permit permit;
        if (const auto limit = core::scope_limit(identity.credentials(request_), identity.scope, target.name,
                                                 target.max_connections)) {
            permit = engine_.shared.in_flight_per_scope.try_acquire(limit->group, limit->requests);
            if (!permit) co_return co_await lookup_or_refuse(previous, Limit::scope);
        }
        Throttles::Permit throttle;
        // A client without keys may not retry after a refusal, and an unknown outcome blocks its copies only briefly.
        if (target.throttle && core::is_throttled(policy_) && previous == nullptr && !is_content_) {
            throttle = engine_.shared.throttles.admit(target.name, throttle_source());
            if (!throttle) co_return co_await lookup_or_refuse(previous, Limit::throttle);
        }
        if (policy_.stores_requests() && !stored_request_) {
            // The store's queue has a second copy if it encrypts the request.
            const auto copied = keyed_.body.size() <= max_stored_request_bytes ? keyed_.body.size() : 0;
            if (!stored_memory_.try_resize(2 * copied))
                co_return co_await lookup_or_refuse(previous, async::Resource::memory);
            auto stored = make_stored_request(keyed_);
            if (!stored) co_return std::move(stored).error();
            stored_request_ = std::move(*stored);
        }
        auto operation = claim_for(request_.route, id_, keyed_.fingerprint);
        operation.trace = trace;
        operation.client = request_.client_id();
        operation.summary = summarize(keyed_);
        operation.request = stored_request_;
        operation.take_over_unknown = policy_.unknown_outcome == core::UnknownOutcome::retry && !is_async();
        auto result = co_await timed(request_, store::Claim::name,
                                     claim_key(engine_.store, &engine_.finalizer, std::move(operation), previous));
        if (!result) leader_->fail();
        if (!result && has_seen_record_) co_return reject(ProblemKind::store_unavailable);
        if (!result) co_return reply_to_store_error(request_, result.error());
        if (auto* record = std::get_if<RecordPtr>(&*result)) co_return DecideAgain{std::move(*record)};

        const auto& grant = std::get<Grant>(*result);
        request_.client.protect_from_shedding(!is_async());  // A stored request does not depend on its client.
        Attempt attempt(engine_, grant, policy_.lease, keyed_.fingerprint, std::move(*leader_), std::move(permit),
                        is_content_ ? core::KeyKind::content : core::KeyKind::client);
        attempt.charge_storage(request_.client.account().client(), policy_.ttl, stored_request_.get());
        attempt.set_throttle(std::move(throttle));
        if (!grant.took_over()) report_new_key(grant);
        co_return std::move(attempt);
    }

    /// Returns a resource that a recording needs and of which the client already holds too much.
    std::optional<async::Resource> scarce_resource() const {
        const auto client = request_.client.account().client();
        if (!engine_.shared.storage.admits(client)) return async::Resource::storage;
        for (const auto resource : {async::Resource::memory, async::Resource::files}) {
            if (!request_.process.budget.admits(client, resource, 0)) return resource;
        }
        return std::nullopt;
    }

    /// Reads the record instead of claiming the key, so that retries still receive replays. Refuses a request that
    /// needs a claim.
    Task<Step> lookup_or_refuse(const core::Record* previous, Obstacle obstacle) {
        if (previous == nullptr) {
            auto found = co_await lookup(request_, engine_.store, id_);
            if (!found) leader_->fail();
            if (!found) co_return reject(ProblemKind::store_unavailable);
            if (*found && ((*found)->state != core::State::tombstone || policy_.after_ttl != core::AfterTtl::execute))
                co_return DecideAgain{std::make_shared<const core::Record>(std::move(**found))};
        }
        if (const auto* limit = std::get_if<Limit>(&obstacle))
            co_return *limit == Limit::scope ? reject_at_scope_limit() : reject_throttled();
        const auto resource = std::get<async::Resource>(obstacle);
        auto refusal = request_.refuse(resource);
        if (resource != async::Resource::storage) co_return std::move(refusal);
        // A full store has one error type, whichever check finds it.
        co_return proxy::rejection(ProblemKind::store_unavailable,
                                   "The store has no space for new idempotency keys of this client. The request was "
                                   "not processed. Retry later with the same key.");
    }

    core::Throttle::Source throttle_source() const {
        const auto& head = request_.head();
        const auto endpoint = observe::endpoint_name(head.method, http::split_target(head.target).path);
        const std::hash<std::string> hash;
        return {static_cast<std::size_t>(request_.client_id()), hash(endpoint) ^ hash(request_.route.name)};
    }

    proxy::Rejection reject_throttled() const {
        ++request_.metrics().throttled;
        request_.warn("throttle on route",
                      "refusing some new keys, because recent attempts ended with an unknown "
                      "outcome; see oncegate keys list --state unknown");
        return proxy::rejection(
            ProblemKind::overloaded,
            "The service is overloaded or failing. The request was not processed. Retry later with the same key.");
    }

    proxy::Rejection reject_at_scope_limit() const {
        request_.warn("limit on route",
                      fmt::format("a caller reached max_in_flight_per_scope; key_hash {}", request_.info.key_hash));
        return proxy::rejection(
            ProblemKind::overloaded,
            "The caller has too many requests in progress. The request was not processed. Retry with the same key.",
            429);
    }

    /// Fingerprints this request with the settings saved in a record, so that a retry still matches after the route's
    /// `fingerprint` settings change.
    Task<Result<void, proxy::Rejection>> recompute_fingerprint(const core::Fingerprint& stored) {
        const auto rule = core::parse_fingerprint_spec(stored.spec);
        if (comparable_fingerprint().spec == stored.spec) co_return Result<void, proxy::Rejection>();
        is_comparable_ = rule.has_value();
        if (!rule) co_return Result<void, proxy::Rejection>();
        const auto& fields = request_.head().fields;
        const auto recompute = [&](std::string_view bytes) {
            recomputed_ = keyed_.body.fingerprint(*rule, bytes);
            is_comparable_ = !core::is_opaque(*rule, fields, bytes);
        };
        if (core::reads_body(*rule, fields)) co_return co_await keyed_.body.inspect(recompute);
        recompute({});
        co_return Result<void, proxy::Rejection>();
    }

    Task<Step> recompute_and_decide(RecordPtr record) {
        const auto recomputed = co_await recompute_fingerprint(record->fingerprint);
        if (!recomputed) co_return recomputed.error();
        co_return co_await compare_and_decide(record);
    }

    Task<Step> compare_and_decide(const RecordPtr& record) {
        const auto input = compare(*record);
        const bool may_be_redirected = !input.fingerprint_matches && !is_async() &&
                                       core::differs_in_target(record->fingerprint, comparable_fingerprint());
        if (input.fingerprint_matches && !input.credentials_match && core::is_kept_redirect(policy_, *record))
            return decide_with_next_target(record);
        // In these cases, the request keeps the response while it waits for the store or the upstream.
        const bool keeps_response = may_be_redirected || policy_.replay.mode == core::ReplayRule::Content::refresh;
        if (keeps_response && record->response &&
            !request_.client.account().try_add(async::Resource::memory, record->response->body.size()))
            return ready(request_.refuse(async::Resource::memory));
        return may_be_redirected ? decide_with_redirects(record, input) : decide(record, input);
    }

    /// The key's record is the redirect of another target, so this request uses the next record of the key.
    DecideAgain follow_redirect() {
        keyed_.identity.id = core::next_target_id(id_);
        request_.info.key_hash = request_.process.log_ids.encode_record(id_);
        request_.info.differing_credential.clear();
        return {};
    }

    /// A retry may have cookies from the response of the next target, which the record of `redirect` does not know.
    Task<Step> decide_with_next_target(RecordPtr redirect) {
        const auto next = co_await lookup(request_, engine_.store, core::next_target_id(id_));
        if (!next) co_return reject(ProblemKind::store_unavailable);
        const bool is_same_caller =
            *next && compare(**next).credentials_match &&
            core::has_same_caller(keyed_.identity.key, *redirect, **next, base::unix_time_ms() / 1000);
        const auto input = compare(*redirect, is_same_caller);
        co_return co_await decide(redirect, input);
    }

    core::DecisionInput compare(const core::Record& record, bool is_same_caller = false) {
        core::DecisionInput input;
        const auto& stored = record.fingerprint;
        request_.info.differing_credential.clear();
        // A content key is derived from the credentials.
        input.credentials_match = is_same_caller || is_content_ || record.state == core::State::tombstone ||
                                  stored.credentials == keyed_.fingerprint.credentials ||
                                  check_credentials(request_, keyed_.identity, record);
        input.fingerprint_matches =
            comparable_fingerprint().digest == stored.digest && comparable_fingerprint().spec == stored.spec;
        input.may_wait = record.state == core::State::in_flight && remaining_wait() > milliseconds(0);
        input.always_waits = is_content_;
        input.is_comparable = is_comparable_;
        return input;
    }

    /// Decides with a revised `input` if this request and the record are steps of the same series of redirects. The
    /// revision never lets the request be forwarded, but a kept redirect leads to the next record of the key.
    Task<Step> decide_with_redirects(RecordPtr record, core::DecisionInput input) {
        if (follower_ && record->state == core::State::in_flight) {
            // The leader may still be polling for a redirect that another instance has already sent to this client.
            const auto current = co_await lookup(request_, engine_.store, id_);
            if (!current) co_return reject(ProblemKind::store_unavailable);
            if (*current && core::is_kept_redirect(policy_, **current))
                record = std::make_shared<const core::Record>(**current);
        }
        auto redirect = co_await find_redirect(request_, engine_.store, id_, comparable_fingerprint().digest);
        if (redirect && *redirect) {
            leave_single_flight(record);  // Duplicates must not receive the redirect as the record of the key.
            // The request may have cookies from the final response, which the redirect's record does not know.
            const bool is_same_caller =
                input.credentials_match &&
                core::has_same_caller(keyed_.identity.key, **redirect, *record, base::unix_time_ms() / 1000);
            const auto recomputed = co_await recompute_fingerprint((*redirect)->fingerprint);
            if (!recomputed) co_return recomputed.error();
            const auto revised = compare(**redirect, is_same_caller);
            co_return co_await decide(*redirect, revised);
        }
        if (redirect && core::is_kept_redirect(policy_, *record) &&
            !core::differs_in_spelling(record->fingerprint, comparable_fingerprint()))
            co_return follow_redirect();
        const auto state = record->state;
        if (redirect && input.credentials_match && (state == core::State::in_flight || state == core::State::unknown))
            redirect = co_await find_redirect(request_, engine_.store, id_, record->fingerprint.digest);
        if (!redirect) co_return reject(ProblemKind::store_unavailable);
        // If the key's owner received a redirect, a duplicate holds the key at the old target while this request
        // follows that redirect.
        if (*redirect && state == core::State::unknown) co_return reject(ProblemKind::outcome_unknown);
        input.fingerprint_matches = *redirect != nullptr;
        co_return co_await decide(record, input);
    }

    Task<Step> decide(const RecordPtr& record, const core::DecisionInput& input) {
        return std::visit([&](auto action) { return on(action, record); }, core::decide(policy_, record.get(), input));
    }

    // One overload for each result of core::decide().

    /// The record has expired. Only a claim allows forwarding, so the next round tries to obtain one.
    static Task<Step> on(core::Forward, const RecordPtr&) { return ready(DecideAgain()); }

    static Task<Step> on(core::Replay, const RecordPtr& record) { return ready(Replayed{record}); }

    Task<Step> on(core::Reject action, const RecordPtr& record) {
        return ready(action.kind == ProblemKind::key_reused ? reject_reuse(record->fingerprint) : reject(action.kind));
    }

    Task<Step> on(core::Accept, RecordPtr record) {
        const auto deliver = co_await prepare_resend(request_, engine_.store, id_, *record);
        if (!deliver) co_return reject(deliver.error());
        if (!*deliver) co_return Acknowledged();
        co_return co_await claim_unknown(*record, request_.info.tracing.span);
    }

    Task<Step> on(core::Wait, RecordPtr) {
        if (!follower_) co_return co_await poll_store();
        if (!follower_->reserve(core::InFlightRule::max_waiters)) co_return reject(ProblemKind::in_flight);
        auto record = co_await follower_->wait(remaining_wait(), &engine_.draining);
        co_return DecideAgain{std::move(record), true};
    }

    Task<Step> on(core::TakeOver, RecordPtr record) {
        co_return co_await claim_unknown(*record, request_.info.tracing.span);
    }

    Task<Step> on(core::RecordFailure, RecordPtr record) {
        UpstreamResult result{.failure = core::Failure{core::Failure::Cause::broken, http::SendState::maybe_processed}};
        auto step = co_await claim_unknown(*record, record->trace);
        auto* attempt = replacing_attempt(step);
        if (attempt == nullptr) co_return std::move(step);
        const auto finished = co_await attempt->finish(request_, result);
        co_return reply_for(request_, result, finished);
    }

    /// Asks the upstream whether it executed the earlier attempt (`unknown_outcome: ask`). The key is claimed first, so
    /// that no other request with this key queries the upstream or is forwarded at the same time.
    Task<Step> on(core::Probe, RecordPtr record) {
        auto step = co_await claim_unknown(*record, record->trace);
        auto* attempt = replacing_attempt(step);
        if (attempt == nullptr) co_return std::move(step);

        auto probe = co_await probe_outcome(engine_.store, keyed_, *record);
        if (probe.result == core::ProbeResult::done) {
            auto result = UpstreamResult::buffered(request_, std::move(probe.response));
            result.is_probe_result = true;
            const auto finished = co_await attempt->finish(request_, result);
            co_return reply_for(request_, result, finished);
        }
        const bool not_done = probe.result == core::ProbeResult::not_done;
        auto unknown = restore(attempt->token(), *record);
        unknown.reason =
            probe.result == core::ProbeResult::not_yet
                ? "outcome probe found no result, but the upstream may still be processing the request"
                : "outcome probe could not determine whether the upstream executed the request: " + probe.cause;
        FinalWrite write = std::move(unknown);
        if (not_done) write = store::Release{attempt->token()};
        const auto written = co_await attempt->end(request_, std::move(write));
        if (!not_done || written != Finished::Write::applied) co_return reject(ProblemKind::outcome_unknown);
        ++request_.metrics().takeovers;
        co_return DecideAgain();
    }

    /// Claims the key of the `unknown` record. If another request was first, the next round starts from the beginning.
    Task<Step> claim_unknown(const core::Record& record, http::SpanContext trace) {
        auto step = co_await claim(&record, trace);
        if (std::holds_alternative<DecideAgain>(step)) co_return DecideAgain();
        co_return std::move(step);
    }

    /// Returns the attempt in `step` if it replaces an earlier one. If the record has expired, the key is new instead.
    static Attempt* replacing_attempt(Step& step) {
        auto* attempt = std::get_if<Attempt>(&step);
        return attempt != nullptr && attempt->token().attempt > 1 ? attempt : nullptr;
    }

    /// Waits for a request that is in flight on another instance.
    Task<Step> poll_store() {
        leader_->mark_running();
        Timer timer(engine_.executor);
        auto last_poll = base::SteadyClock::now();
        for (auto interval = min_poll_interval;; interval = std::min(interval * 2, max_poll_interval)) {
            const auto earliest = base::SteadyClock::now() + std::min(min_poll_interval, remaining_wait());
            timer.expires_at(std::max(last_poll + std::min(interval, remaining_wait()), earliest));
            co_await engine_.draining.wait(timer);
            last_poll = base::SteadyClock::now();
            auto found = co_await lookup(request_, engine_.store, id_);
            if (!found) co_return reject(ProblemKind::store_unavailable);
            if (*found && (*found)->state == core::State::in_flight && remaining_wait() > milliseconds(0)) continue;
            // If the record is gone or its outcome is unknown, the next round tries to claim the key again.
            if (!*found || (*found)->state == core::State::unknown) co_return DecideAgain{nullptr, true};
            co_return DecideAgain{std::make_shared<const core::Record>(std::move(**found)), true};
        }
    }

    /// Returns the error for a request that differs from the one with the `stored` fingerprint.
    proxy::Rejection reject_reuse(const core::Fingerprint& stored) const {
        if (core::differs_in_spelling(stored, comparable_fingerprint()))
            return proxy::rejection(
                ProblemKind::bad_request,
                "The idempotency key was first used with another spelling of this path. This request "
                "was not processed. Retry with the same key and exactly the original path.");
        auto error = proxy::rejection(ProblemKind::key_reused, {}, policy_.fingerprint.mismatch_status);
        if (const auto part = core::differing_part(stored, comparable_fingerprint()); !part.empty())
            error.problem.detail = fmt::format(
                "The idempotency key was already used for a request whose {} differs. Use a new key for a "
                "different request.",
                part);
        return error;
    }

    void report_new_key(const Grant& grant) {
        if (grant.after_expiry && !is_content_) {
            ++request_.metrics().expired_key_retries;
            request_.warn("expired key on route",
                          fmt::format("key reused after its ttl; executing the request as a new request; key_hash {}",
                                      request_.info.key_hash));
        }
    }

    /// Returns how much longer this duplicate may wait for the original request. Returns zero during a graceful
    /// shutdown, so that the client retries on another instance.
    milliseconds remaining_wait() const {
        if (engine_.draining.is_set()) return milliseconds(0);
        return std::max(std::chrono::floor<milliseconds>(wait_until_ - base::SteadyClock::now()), milliseconds(0));
    }

    const core::Fingerprint& comparable_fingerprint() const { return recomputed_ ? *recomputed_ : keyed_.fingerprint; }

    Engine& engine_;
    KeyedRequest& keyed_;
    proxy::RequestContext& request_ = keyed_.request;
    const core::RecordId& id_ = keyed_.identity.id;
    const core::Policy& policy_ = *request_.route.policy;
    const bool is_content_ = keyed_.identity.is_content;
    bool is_concurrent_ = false;  ///< The request has seen its key in flight.
    /// The key is known to be in use, so `store_down: pass` must not forward this request.
    bool has_seen_record_ = keyed_.identity.has_record;
    base::SteadyClock::time_point wait_until_{};
    /// This request's fingerprint, recomputed with the settings saved in the record if they differ from the route's.
    std::optional<core::Fingerprint> recomputed_;
    bool is_comparable_ = true;
    std::shared_ptr<const store::StoredRequest> stored_request_;
    async::Charge stored_memory_{&request_.client.account(), async::Resource::memory};
    std::optional<SingleFlight::Leader> leader_;
    std::optional<SingleFlight::Follower> follower_;
};

}  // namespace

Task<std::variant<Attempt, Reply>> acquire(Engine& engine, KeyedRequest& keyed) {
    auto& request = keyed.request;
    Acquisition acquisition(engine, keyed);
    RecordPtr record;
    for (int round = 0; round < max_rounds; ++round) {
        if (!record && !keyed.identity.is_content) record = engine.store.peek(keyed.identity.id);
        const bool needs_record = !record;
        auto next = needs_record ? acquisition.claim_or_follow() : acquisition.act_on(record);
        auto step = co_await std::move(next);

        auto* again = std::get_if<DecideAgain>(&step);
        if (again != nullptr) record = std::move(again->record);
        // Keep the single-flight role only to act on a record that was just read. Otherwise wake the duplicates now,
        // so that a slow client cannot delay them.
        const bool has_found_record = needs_record && again != nullptr && record;
        if (!has_found_record) acquisition.leave_single_flight(record);
        if (auto* reply = std::get_if<Reply>(&step)) co_return std::move(*reply);
        if (auto* attempt = std::get_if<Attempt>(&step)) {
            if (attempt->token().attempt > 1) ++request.metrics().takeovers;
            if (acquisition.is_async()) co_return co_await acquisition.enqueue(std::move(*attempt));
            request.info.attempt = attempt->token().attempt;
            co_return std::move(*attempt);
        }
        if (!again->has_waited) continue;
        // max_rounds only guards against a busy loop. A waiting request can see the key change owners any number of
        // times, and `in_flight.wait` already limits the total wait.
        round = 0;
        if (auto allowed = co_await acquisition.reauthorize(); !allowed) co_return std::move(allowed).error();
    }
    co_return acquisition.reject(ProblemKind::in_flight);
}

}  // namespace oncegate::idempotency
