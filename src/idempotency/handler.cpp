#include "idempotency/handler.hpp"

#include "config/units.hpp"
#include "idempotency/claim.hpp"
#include "idempotency/delivery/job.hpp"
#include "idempotency/execute.hpp"
#include "idempotency/replay.hpp"
#include "idempotency/stored_request.hpp"
#include "proxy/filters/forward_auth.hpp"

namespace oncegate::idempotency {

using core::Action;
using core::ProblemKind;
using std::chrono::milliseconds;

namespace {

/// Between two looks at a key that runs on another instance: with the look itself a waiter learns within 50 ms.
constexpr milliseconds first_look{10};
constexpr milliseconds longest_look{40};

/// A waiter on the same instance is woken; but a drain wakes nobody.
constexpr milliseconds waiter_drain_poll{200};

/// Where an unknown outcome is held somebody has to find it out: a retry a second later is only one request more.
constexpr std::chrono::seconds held_retry_after{30};

/// A key that changes hands more often than this while one request looks at it is busy, whatever it is.
constexpr int looks_max = 100;

bool finished(const core::Record& record) {
    return record.state == core::State::completed || record.state == core::State::not_replayable;
}

/// What a request would have got, for shadow mode. Nothing: it is forwarded in either mode.
std::optional<telemetry::Outcome> would_be(const Action& action, const core::Policy& policy) {
    if (std::holds_alternative<core::Replay>(action)) {
        const bool refreshes = policy.replay.mode == core::ReplayRule::Content::refresh;
        return refreshes ? telemetry::Outcome::refreshed : telemetry::Outcome::replayed;
    }
    if (const auto* refused = std::get_if<core::Reject>(&action)) return proxy::outcome_of(refused->kind);
    if (std::holds_alternative<core::Wait>(action)) return telemetry::Outcome::in_flight;
    if (std::holds_alternative<core::Probe>(action)) return telemetry::Outcome::outcome_unknown;
    if (std::holds_alternative<core::RecordFailure>(action)) return telemetry::Outcome::bad_gateway;
    return std::nullopt;
}

}  // namespace

Task<void> Handler::run() {
    bool unreadable = false;
    try {
        co_await look();
    } catch (const proxy::UnreadableContent& fault) {
        request_.worker.shared.log.limited("kept bodies", fault.what());
        unreadable = true;
    }
    if (!unreadable) co_return;
    // The content is looked into before anything is answered, and before anything is claimed.
    auto problem = core::problem_of(ProblemKind::overloaded, "There is no room to look into the request body.");
    problem.retry_after = std::chrono::seconds(1);
    co_await request_.refuse(std::move(problem), telemetry::Outcome::rejected);
}

Task<void> Handler::look() {
    const bool named = co_await find_ticket();
    if (!named) co_return;
    wait_until_ = Clock::now() + policy_.in_flight.wait;
    auto progress = Progress::look_again;
    for (int looks = 0; progress == Progress::look_again; ++looks) {
        if (looks == looks_max) co_return co_await reject(ProblemKind::in_flight, nullptr);
        if (waited_) looks = 0;  // whose turn it was is nothing that this request did
        const bool allowed = co_await still_allowed();
        if (!allowed) co_return;
        if (const auto known = request_.worker.store->peek(ticket_->id)) co_return co_await answer_from(*known);
        auto entered =
            request_.worker.shared.in_flight.enter(ticket_->id, ticket_->fingerprint, request_.worker.executor);
        if (auto* permit = std::get_if<SingleFlight::Permit>(&entered)) {
            progress = co_await with_permit(std::move(*permit));
        } else {
            progress = co_await with_watch(std::move(std::get<SingleFlight::Watch>(entered)));
        }
    }
}

/// False when the request goes no further here: it has its answer.
Task<bool> Handler::find_ticket() {
    auto reading = co_await find_key(request_, content_);
    if (std::holds_alternative<NoKeyNeeded>(reading)) co_await pass_on(proxy::Mark::none);
    if (auto* refusal = std::get_if<proxy::Rejection>(&reading)) co_await turn_away(std::move(*refusal));
    auto* found = std::get_if<KeyFound>(&reading);
    if (found == nullptr) co_return false;
    const bool whole = co_await content_.read();
    if (!whole) co_return false;
    ticket_.emplace(make_ticket(request_, std::move(*found), content_));
    if (!takes_in() || content_.body().size() <= kept_content_max) co_return true;
    co_await refuse_to_keep();
    co_return false;
}

/// What is acknowledged must lie in the store.
Task<void> Handler::refuse_to_keep() {
    auto problem = core::problem_of(ProblemKind::body_too_large);
    problem.detail = "This service takes at most " + config::size_text(kept_content_max) + " at a time.";
    co_await request_.refuse(std::move(problem), telemetry::Outcome::rejected);
}

Task<Handler::Progress> Handler::with_permit(SingleFlight::Permit permit) {
    auto claim = new_claim(ticket_->fingerprint);
    const auto owner = claim.owner;
    store::StoreResult<store::ClaimOutcome> seen = store::StoreError{};
    {
        const telemetry::ScopedTimer watch(request_.report.store, "claim");
        claim_sent_ = Clock::now();
        seen = co_await request_.worker.store->claim(std::move(claim));
    }
    if (seen.has_error()) request_.report.store.last().fault = telemetry::name_of(seen.error().kind);
    if (seen.has_error()) {
        const bool unreadable = seen.error().kind == store::StoreError::Kind::unreadable;
        const auto stands = unreadable ? Stands::surely : Stands::perhaps;
        co_return co_await store_is_down(std::move(permit), seen.error(), owner, stands);
    }
    if (const auto* claimed = std::get_if<store::Claimed>(&*seen)) {
        const auto ours = *claimed;
        co_await forward(std::move(permit), ours, owner);
        co_return Progress::answered;
    }
    auto standing = std::make_shared<const core::Record>(std::get<core::Record>(std::move(*seen)));
    co_return co_await act_on(std::move(permit), std::move(standing));
}

Task<Handler::Progress> Handler::act_on(SingleFlight::Permit permit, std::shared_ptr<const core::Record> standing) {
    const Action action = core::decide(policy_, standing.get(), facts_about(standing->fingerprint));
    if (std::holds_alternative<core::Forward>(action)) co_return Progress::look_again;  // nothing stands: claim anew
    const auto instead = would_be(action, policy_);
    if (shadows() && instead) {
        permit.leave(finished(*standing) ? standing : nullptr);
        co_await pass_over(*instead);
        co_return Progress::answered;
    }
    if (std::holds_alternative<core::Accept>(action)) {
        permit.leave(finished(*standing) ? standing : nullptr);
        co_await accept();
        co_return Progress::answered;
    }
    if (std::holds_alternative<core::Wait>(action)) co_return co_await wait_elsewhere(std::move(permit));
    if (const auto* refused = std::get_if<core::Reject>(&action)) {
        permit.leave(finished(*standing) ? standing : nullptr);
        co_await reject(refused->kind, &standing->fingerprint);
        co_return Progress::answered;
    }
    if (std::holds_alternative<core::Replay>(action)) {
        permit.leave(standing);
        co_await give(*standing);
        co_return Progress::answered;
    }
    co_return co_await take_over(std::move(permit), *standing, action);
}

Task<Handler::Progress> Handler::store_is_down(SingleFlight::Permit permit, store::StoreError fault,
                                               core::OwnerToken owner, Stands stands) {
    request_.worker.shared.log.limited("store", fault.detail);
    // The claim may stand although nothing is recorded for it: it is let go as soon as that can be said. A message that
    // may have been taken in stays: its duplicates are acknowledged meanwhile.
    if (fault.certainty == store::StoreError::Certainty::uncertain && !takes_in()) {
        request_.worker.settler.let_go(ticket_->id, owner);
    }
    permit.leave(nullptr);  // duplicates have the store's word on their own, however long this request runs
    // Where there is a record its request was executed, or is, or may have been.
    if (policy_.store_down == core::StoreDown::pass && stands == Stands::perhaps && !shadows()) {
        telemetry::Metrics::unrecorded(request_.counts());
        co_await pass_on(proxy::Mark::unrecorded);
    } else {
        co_await reject(ProblemKind::store_unavailable, nullptr);
    }
    co_return Progress::answered;
}

Task<Handler::Progress> Handler::with_watch(SingleFlight::Watch watch) {
    std::optional<SingleFlight::News> news;
    if (watch.phase() == SingleFlight::Phase::looking) {
        news = co_await watch.news(request_.generation.config().store.timeout * 2);
    } else {
        core::Record running;
        running.state = core::State::in_flight;
        auto facts = facts_about(watch.fingerprint());
        if (shadows()) facts.patience = core::Patience::exhausted;
        Action action = core::decide(policy_, &running, facts);
        if (std::holds_alternative<core::Wait>(action) && !watch.take_place(policy_.in_flight.waiters)) {
            facts.patience = core::Patience::exhausted;
            action = core::decide(policy_, &running, facts);
        }
        if (const auto* refused = std::get_if<core::Reject>(&action)) {
            co_await reject(refused->kind, &watch.fingerprint());
            co_return Progress::answered;
        }
        if (std::holds_alternative<core::Accept>(action)) {
            co_await accept();
            co_return Progress::answered;
        }
        do {
            news = co_await watch.news(std::min(patience_left(), waiter_drain_poll));
        } while (!news && patience_left() > milliseconds(0));
        waited_ = true;
    }
    if (!news || !news->over || !news->record) co_return Progress::look_again;
    co_await answer_from(*news->record);
    co_return Progress::answered;
}

Task<void> Handler::answer_from(const core::Record& record) {
    const Action action = core::decide(policy_, &record, facts_about(record.fingerprint));
    const auto instead = would_be(action, policy_);
    if (shadows() && instead) co_return co_await pass_over(*instead);
    if (std::holds_alternative<core::Replay>(action)) co_return co_await give(record);
    if (std::holds_alternative<core::Accept>(action)) co_return co_await accept();
    const auto* refused = std::get_if<core::Reject>(&action);
    co_await reject(refused != nullptr ? refused->kind : ProblemKind::in_flight, &record.fingerprint);
}

Task<Handler::Progress> Handler::wait_elsewhere(SingleFlight::Permit permit) {
    permit.running();  // duplicates here wait for us instead of asking the store as well
    Timer pause(request_.worker.executor);
    auto looked = Clock::now();  // a store that takes its time does not make the looks rarer
    store::Lookup lookup;
    lookup.id = ticket_->id;
    for (auto next = first_look;; next = std::min(next * 2, longest_look)) {
        const auto earliest = Clock::now() + std::min(first_look, patience_left());
        pause.expires_at(std::max(looked + std::min(next, patience_left()), earliest));
        co_await pause.async_wait(as_result);
        looked = Clock::now();
        waited_ = true;
        auto seen = co_await request_.worker.store->lookup(lookup);
        if (seen.has_error()) {
            request_.worker.shared.log.limited("store", seen.error().detail);
            co_await reject(ProblemKind::store_unavailable, nullptr);
            co_return Progress::answered;
        }
        if (!*seen) co_return Progress::look_again;  // freed: our turn, with a fresh claim
        const bool patient = patience_left() > milliseconds(0);
        if ((*seen)->state == core::State::in_flight && patient) continue;
        if ((*seen)->state == core::State::unknown) co_return Progress::look_again;
        auto standing = std::make_shared<const core::Record>(std::move(**seen));
        co_return co_await act_on(std::move(permit), std::move(standing));
    }
}

/// The same answer each time, whatever became of the message: its sender is done with it.
Task<void> Handler::accept() {
    request_.report.outcome = telemetry::Outcome::accepted;
    http::ResponseHead head;
    head.status = policy_.accepted.status;
    head.reason = http::reason_phrase(head.status);
    if (!policy_.accepted.body.empty()) head.fields.add("Content-Type", policy_.accepted.content_type);
    co_await request_.client.send(std::move(head), policy_.accepted.body);
}

/// Whoever waited is asked about once more: access may have been withdrawn meanwhile, and the contract has it
/// authorised before every replay. Somebody else by now has no part in the record that was waited for, neither to read
/// nor to make it. False: the request has its answer.
Task<bool> Handler::still_allowed() {
    if (!std::exchange(waited_, false)) co_return true;
    const bool allowed = co_await proxy::authorize(request_);
    if (!allowed) co_return false;
    kept_.reset();  // it tells who asked
    if (!request_.authorization || core::auth_scope_matches(policy_.scope, ticket_->scope, *request_.authorization))
        co_return true;
    proxy::Rejection refusal{problem_of(ProblemKind::in_flight, nullptr), telemetry::Outcome::in_flight};
    refusal.problem.detail = "While this request waited its caller became somebody else: it has to be sent again.";
    co_await turn_away(std::move(refusal));
    co_return false;
}

Task<void> Handler::give(const core::Record& record) {
    const bool allowed = co_await still_allowed();
    if (allowed) co_await replay(request_, record);
}

/// A refusal, or in shadow mode what is noted in its place.
Task<void> Handler::turn_away(proxy::Rejection refusal) {
    if (shadows()) co_return co_await pass_over(refusal.outcome);
    co_await request_.refuse(std::move(refusal.problem), refusal.outcome);
}

Task<void> Handler::reject(ProblemKind kind, const core::Fingerprint* standing) {
    proxy::Rejection refusal{problem_of(kind, standing), proxy::outcome_of(kind)};
    co_await turn_away(std::move(refusal));
}

Task<void> Handler::pass_over(telemetry::Outcome would_be) {
    request_.report.would_be = would_be;
    request_.worker.shared.metrics.shadowed(request_.counts(), would_be);
    co_await pass_on(proxy::Mark::none);
}

Task<void> Handler::pass_on(proxy::Mark mark) {
    request_.report.outcome = telemetry::Outcome::passthrough;
    if (content_.is_read()) co_return co_await proxy::relay_kept(request_, content_, mark);
    co_await proxy::relay(request_);
}

core::Problem Handler::problem_of(ProblemKind kind, const core::Fingerprint* standing) const {
    core::Problem problem;
    problem.kind = kind;
    if (kind == ProblemKind::key_reused) {
        problem.status = policy_.fingerprint.mismatch_status;
        const auto part = standing == nullptr ? std::string() : core::differing_part(*standing, as_of(*standing));
        if (!part.empty()) problem.detail = "The key was used before for a request whose " + part + " differs.";
    }
    if (kind == ProblemKind::in_flight || kind == ProblemKind::outcome_unknown) {
        const bool held = kind == ProblemKind::outcome_unknown && policy_.unknown_outcome == core::UnknownOutcome::hold;
        problem.retry_after =
            std::max<milliseconds>(policy_.in_flight.retry_after, held ? held_retry_after : milliseconds(0));
    }
    if (kind == ProblemKind::store_unavailable) problem.retry_after = std::chrono::seconds(1);
    return problem;
}

/// By the rules of the record's day: a policy that has changed since must not make another request of this one (R51).
const core::Fingerprint& Handler::as_of(const core::Fingerprint& standing) const {
    if (standing.spec == ticket_->fingerprint.spec) return ticket_->fingerprint;
    if (of_old_ && of_old_->spec == standing.spec) return *of_old_;
    const auto rule = core::parse_fingerprint_spec(standing.spec);
    if (!rule) return ticket_->fingerprint;
    of_old_ = content_.fingerprint(*rule);
    return *of_old_;
}

core::DecisionInput Handler::facts_about(const core::Fingerprint& standing) const {
    core::DecisionInput facts;
    const auto& ours = as_of(standing);
    const bool same = ours.digest == standing.digest && ours.spec == standing.spec;
    facts.fingerprint = same ? core::Sameness::same : core::Sameness::differs;
    facts.patience = patience_left() > milliseconds(0) ? core::Patience::fresh : core::Patience::exhausted;
    return facts;
}

/// Whoever waits at a drain is told that the first request runs, and takes its retry elsewhere (R148).
milliseconds Handler::patience_left() const {
    if (request_.worker.shared.draining) return milliseconds(0);
    const auto left = std::chrono::duration_cast<milliseconds>(wait_until_ - Clock::now());
    return std::max(left, milliseconds(0));
}

using core::Action;
using core::ProblemKind;

/// Takes the request along where the policy keeps requests.
store::Claim Handler::new_claim(const core::Fingerprint& fingerprint) {
    auto claim = claim_of(policy_, request_.route.name, ticket_->id, fingerprint);
    claim.trace = request_.report.tracing.span;
    // A message that was taken in is the proxy's own to send, not its duplicates'.
    claim.take_over_unknown = policy_.unknown_outcome == core::UnknownOutcome::retry && !takes_in();
    if (!policy_.keeps_requests()) return claim;
    if (content_.body().size() > kept_content_max) {
        request_.worker.shared.log.limited(std::string("route ").append(request_.route.name),
                                           "a request is too large to be kept: only its client can send it again");
        return claim;
    }
    if (!kept_) kept_ = keep_request(request_, message_head(), *ticket_, content_);
    claim.request = kept_;
    return claim;
}

ActiveClaim Handler::held_of(SingleFlight::Permit permit, const store::Claimed& claimed,
                             const core::OwnerToken& owner) const {
    const ClaimOwner claimant{ticket_->id, owner, claim_sent_};
    return held_by(request_.worker, policy_, std::move(permit), claimant, claimed);
}

Task<Handler::Progress> Handler::take_over(SingleFlight::Permit permit, const core::Record& standing, Action action) {
    // Under the record's own fingerprint, which decide() has compared by the rules of its day: the store compares bytes
    // (R51).
    auto claim = new_claim(standing.fingerprint);
    claim.take_over_unknown = true;
    // Who only asks what became of an attempt leaves the way to it.
    if (!std::holds_alternative<core::TakeOver>(action)) claim.trace = standing.trace;
    const auto owner = claim.owner;
    claim_sent_ = Clock::now();
    auto seen = co_await request_.worker.store->claim(std::move(claim));
    if (seen.has_error()) co_return co_await store_is_down(std::move(permit), seen.error(), owner, Stands::surely);
    const auto* claimed = std::get_if<store::Claimed>(&*seen);
    if (claimed == nullptr) co_return Progress::look_again;  // someone was quicker
    const auto ours = *claimed;
    // A key that was free by now is an ordinary first claim, whatever was meant before.
    if (!ours.took_over || std::holds_alternative<core::TakeOver>(action)) {
        co_await forward(std::move(permit), ours, owner);
        co_return Progress::answered;
    }
    auto held = held_of(std::move(permit), ours, owner);
    const core::milliseconds age(standing.now_ms - standing.created_ms);
    if (std::holds_alternative<core::Probe>(action))
        co_return co_await ask(std::move(held), store::fencing_token(standing), age);
    Recorder recording(request_, *ticket_, std::move(held));
    co_await recording.settle_as_failed();
    co_return Progress::answered;
}

void Handler::note_question(std::string_view what) const {
    request_.worker.shared.log.limited("questions to upstream " + request_.upstream().name,
                                       std::string("asked about an unknown outcome: ").append(what));
}

/// Nothing: there is no answer, and the log says why. The caller gets what it brings, so that its own GET must be
/// permitted where it has a route.
Task<std::optional<proxy::SideAnswer>> Handler::ask_upstream() {
    const auto target = core::probe_target(policy_.ask, ticket_->key);
    if (!target) {
        note_question("not sent, for the key could be read as another path; in the query of ask.get it could not");
        co_return std::nullopt;
    }
    auto question = proxy::question_of(request_, *target);
    if (auto get = proxy::own_get(request_, *target)) {
        const bool allowed = co_await proxy::permits(*get, *target);
        if (!allowed) {
            note_question("not sent, for the authorisation service does not let the caller GET it");
            co_return std::nullopt;
        }
        get->put_authorized(question.fields);
    }
    const auto& server = request_.server();
    const proxy::SideLimits limits{server.timeouts.write_idle, request_.upstream().timeouts.response,
                                   static_cast<std::size_t>(server.limits.memory_body)};
    auto answer = co_await proxy::side_request(request_.pool(), std::move(question), limits, request_.report.upstream);
    if (answer.has_value()) co_return std::move(*answer);
    note_question(proxy::text_of(answer.error()));
    co_return std::nullopt;
}

/// Nobody else asks or forwards meanwhile: the record is ours, and in flight for everyone.
Task<Handler::Progress> Handler::ask(ActiveClaim held, store::FencingToken asked_about, core::milliseconds age) {
    held.permit.running();
    Recorder recording(request_, *ticket_, std::move(held));
    auto answer = co_await ask_upstream();
    const auto status = answer ? std::optional(answer->head.status) : std::nullopt;
    switch (core::read_reply(policy_.ask, status, age)) {
        case core::ProbeResult::done:
            co_await recording.settle_as_done(std::move(answer->head), std::move(answer->body));
            co_return Progress::answered;
        case core::ProbeResult::not_done: {
            const auto freed = co_await recording.settle_as_not_done();
            if (freed != Recorder::Settled::yes) break;
            telemetry::Metrics::takeover(
                request_.counts());  // what is forwarded now is a second attempt, whatever its number says
            co_return Progress::look_again;
        }
        case core::ProbeResult::not_yet:
            co_await recording.settle_as_unclear("the upstream says that it was not done, and may still be at it",
                                                 asked_about);
            break;
        case core::ProbeResult::unclear:
            if (status) note_question("status " + std::to_string(*status));
            co_await recording.settle_as_unclear("the upstream did not say whether it was done", asked_about);
            break;
    }
    co_await reject(ProblemKind::outcome_unknown, nullptr);
    co_return Progress::answered;
}

Task<void> Handler::forward(SingleFlight::Permit permit, store::Claimed claimed, core::OwnerToken owner) {
    permit.running();
    if (claimed.took_over) telemetry::Metrics::takeover(request_.counts());
    if (claimed.after_expiry) note_late_use();
    if (!claimed.took_over) look_for_suspects();

    auto held = held_of(std::move(permit), claimed, owner);
    if (takes_in()) {
        request_.worker.deliverer.begin(QueuedRequest{request_.route.name, *ticket_, std::move(held), kept_});
        co_return co_await accept();
    }
    request_.report.attempt = claimed.attempt;
    Outgoing message{message_head(), content_.framing(), content_.body(), content_.trailers()};
    co_await attempt_held(request_, *ticket_, std::move(held), std::move(message));
}

void Handler::note_late_use() {
    telemetry::Metrics::expired_key_retry(request_.counts());
    std::string text = "route ";
    text.append(request_.route.name)
        .append(": a key was used again after its ttl, and its request is executed as a new one: key_hash ")
        .append(request_.report.key_hash);
    request_.worker.shared.log.limited("expired keys of " + request_.route.name, text);
}

void Handler::look_for_suspects() {
    if (policy_.suspect_window.count() == 0) return;
    const auto& digest = ticket_->fingerprint.digest;
    const auto what =
        core::make_record_id(ticket_->scope, {reinterpret_cast<const char*>(digest.data()), digest.size()});
    auto& shared = request_.worker.shared;
    const auto earlier = shared.suspects.note(what, ticket_->id, policy_.suspect_window);
    if (!earlier) return;
    telemetry::Metrics::suspected_duplicate(request_.counts());
    std::string text = "route ";
    text.append(request_.route.name)
        .append(": a request equal to a recent one came with another key: key_hash ")
        .append(request_.report.key_hash)
        .append(", before it ")
        .append(shared.log_names.of_record(*earlier));
    shared.log.limited("suspected duplicates of " + request_.route.name, text);
    if (shadows()) request_.own_fields.add("Idempotency-Suspected", "true");
}

http::RequestHead Handler::message_head() const {
    auto head = request_.upstream_head();
    head.fields.remove("Upgrade");
    if (policy_.record.accept_encoding == core::AcceptEncoding::identity && !shadows()) {
        head.fields.set("Accept-Encoding", "identity");
    }
    return head;
}

}  // namespace oncegate::idempotency
