#include "idempotency/recorder.hpp"

#include <algorithm>

#include "http/retry_after.hpp"
#include "http/routing/rewrite.hpp"
#include "idempotency/chunk_writer.hpp"
#include "idempotency/finalizer.hpp"
#include "idempotency/replay.hpp"
#include "proxy/date.hpp"

namespace oncegate::idempotency {

using core::Disposition;
using core::Failure;
using core::ProblemKind;
using core::UpstreamResponse;

namespace {

/// Up to here a body lies in the record itself and is recorded before a byte of it is sent.
constexpr std::size_t inline_bytes = 256U << 10;

constexpr std::string_view not_recorded_field = "Idempotency-Recorded";

ProblemKind problem_of(const Failure& failure) {
    if (failure.bytes_sent == 0) return ProblemKind::upstream_unreachable;
    return failure.cause == Failure::Cause::timeout ? ProblemKind::upstream_timeout : ProblemKind::upstream_failed;
}

/// A stream of events is watched while it comes: holding it back until it is whole would defeat it (R89).
bool must_flow(const http::Fields& fields) {
    const auto type = fields.find("Content-Type").value_or("");
    return base::iequals(type.substr(0, 17), "text/event-stream");
}

bool says_no_store(const http::Fields& fields) {
    const auto control = fields.combined("Cache-Control");
    if (!control) return false;
    std::string_view rest(*control);
    while (!rest.empty()) {
        const auto end = std::min(rest.find(','), rest.size());
        if (base::iequals(base::trim_ows(rest.substr(0, end)), "no-store")) return true;
        rest.remove_prefix(std::min(end + 1, rest.size()));
    }
    return false;
}

std::string_view unreplayable_reason(UpstreamResponse::Keeping keeping) {
    return keeping == UpstreamResponse::Keeping::no_store
               ? "the response forbids storing (Cache-Control: no-store)"
               : "the response is larger than record.body_limit, or its body could not be stored";
}

}  // namespace

UpstreamResponse::Keeping Recorder::keeping_of(const http::ResponseHead& head) const {
    const bool forbidden = policy_.record.respect_no_store && says_no_store(head.fields);
    return forbidden ? UpstreamResponse::Keeping::no_store : UpstreamResponse::Keeping::replayable;
}

std::shared_ptr<core::StoredResponse> Recorder::response_of(const http::ResponseHead& head) const {
    auto response = std::make_shared<core::StoredResponse>();
    response->status = head.status;
    response->reason = head.reason;
    response->fields = head.fields;
    response->span = request_.report.tracing.span;
    const auto& excluded = policy_.record.exclude_headers;
    if (!excluded.empty()) {
        response->fields.remove_if([&](const http::FieldView& field) {
            return std::any_of(excluded.begin(), excluded.end(),
                               [&](const std::string& name) { return base::iequals(name, field.name); });
        });
    }
    return response;
}

std::shared_ptr<const core::Record> Recorder::record_after(const FinalWrite& settlement) const {
    const auto* done = std::get_if<store::Complete>(&settlement);
    if (done == nullptr) return nullptr;
    auto record = std::make_shared<core::Record>();
    record->id = ticket_.id;
    record->route = request_.route.name;
    record->state = done->state;
    record->attempt = held_.hold.attempt;
    record->fingerprint = ticket_.fingerprint;
    record->created_ms = held_.created_ms;
    record->expires_ms = held_.created_ms + policy_.ttl.count();
    record->response = done->response;
    return record;
}

bool Recorder::flows(const http::Fields& fields) const { return !tells() || must_flow(fields); }

Task<void> Recorder::deliver(proxy::Attempt& attempt, http::ResponseHead received) {
    ending_.retry_after = http::retry_after(received.fields);
    const auto outcome_field = received.fields.combined("Idempotency-Outcome").value_or(std::string());
    UpstreamResponse answer;
    answer.status = received.status;
    answer.keeping = keeping_of(received);
    answer.outcome_field = outcome_field;
    auto head = http::for_client(received, proxy::http_date_now());

    std::string body;
    if (flows(head.fields)) co_return co_await deliver_stream(attempt, std::move(head), std::move(body), answer);
    const auto limit = std::min<std::uint64_t>(inline_bytes, policy_.record.body_limit);
    for (;;) {
        const auto piece = co_await attempt.next_piece();
        if (piece.has_error()) co_return co_await broken_off(piece.error());
        body.append(*piece);
        if (piece->empty()) break;
        if (body.size() > limit) co_return co_await deliver_stream(attempt, std::move(head), std::move(body), answer);
    }
    co_await attempt.finish();
    co_await deliver_whole(std::move(head), std::move(body), answer);
}

Task<void> Recorder::deliver_whole(http::ResponseHead head, std::string body, UpstreamResponse answer) {
    auto response = response_of(head);
    response->body_bytes = body.size();
    response->body = std::move(body);
    const core::UpstreamOutcome outcome = answer;
    const auto verdict = core::classify(policy_, outcome, held_.hold.attempt);
    const auto settled = co_await settle_record(verdict, outcome, response);
    if (settled == Settled::by_upstream) co_return co_await give_committed(response.get());
    request_.edit(head);
    if (settled == Settled::not_yet && tells()) head.fields.set(not_recorded_field, "false");
    request_.report.outcome = telemetry::Outcome::forwarded;
    co_await request_.client.send(std::move(head), response->body);
}

Task<void> Recorder::deliver_stream(proxy::Attempt& attempt, http::ResponseHead head, std::string held_back,
                                    UpstreamResponse answer) {
    auto response = response_of(head);
    const bool committed = co_await is_committed();
    if (committed) {
        const auto framing = attempt.response_framing();
        const bool announced = framing.kind == http::Framing::Kind::length;
        response->body_bytes = announced ? framing.bytes : committed_->response->body_bytes;
        co_return co_await give_committed(response.get());
    }

    ChunkWriter chunks(*request_.worker.store, held_.hold, policy_.record.body_limit);
    const core::UpstreamOutcome so_far = answer;
    const auto expected = core::classify(policy_, so_far, held_.hold.attempt);
    if (expected != Disposition::complete) chunks.drop();

    const bool flowing = flows(head.fields);
    request_.edit(head);
    request_.client.begin(std::move(head), attempt.response_framing());
    request_.report.outcome = telemetry::Outcome::forwarded;
    if (flowing) co_await request_.client.flush();  // its reader waits for the head, and the first event may be far off
    for (;;) {
        co_await chunks.add(held_back);
        // An event is for now; only what comes last can wait for the record, and of a stream of events that is its end.
        const bool last = attempt.body().finished();
        if (flowing && !last) co_await request_.client.write(std::exchange(held_back, std::string()));
        // Neither kept nor wanted: it might never end.
        if (chunks.state() == ChunkWriter::State::dropping && request_.client.gone()) break;
        const auto piece = co_await attempt.next_piece();
        if (piece.has_error()) co_return co_await cut_off(piece.error());
        if (piece->empty()) break;
        if (!held_back.empty()) co_await request_.client.write(held_back);
        held_back.assign(*piece);
    }
    co_await chunks.finish();
    co_await attempt.finish();

    if (expected == Disposition::complete && chunks.state() == ChunkWriter::State::dropping) {
        answer.keeping = UpstreamResponse::Keeping::too_large;
    }
    response->chunks = chunks.chunks();
    response->body_bytes = chunks.bytes();
    const core::UpstreamOutcome outcome = answer;
    const auto verdict = core::classify(policy_, outcome, held_.hold.attempt);
    late_body_ = chunks.take_late();
    const auto settled = co_await settle_record(verdict, outcome, response);
    if (settled == Settled::by_upstream) co_return co_await end_overtaken_stream(*response, held_back);
    co_await request_.client.write_last(held_back);  // trailers end here, as on every replay (R78)
}

Task<void> Recorder::cut_off(Failure failure) {
    request_.client.abort();  // before anything can fail: what was sent must not pass for a whole answer (R147)
    const core::UpstreamOutcome outcome = failure;
    const auto verdict = core::classify(policy_, outcome, held_.hold.attempt);
    request_.report.outcome = proxy::outcome_of(problem_of(failure));
    if (verdict == Disposition::complete_failure) {
        co_await record_failure(problem_of(failure));
        co_return;
    }
    co_await settle_record(verdict, outcome, nullptr);
}

Task<void> Recorder::broken_off(Failure failure) {
    const core::UpstreamOutcome outcome = failure;
    const auto verdict = core::classify(policy_, outcome, held_.hold.attempt);
    const auto kind = problem_of(failure);
    request_.report.outcome = proxy::outcome_of(kind);
    if (verdict == Disposition::complete_failure) {
        const auto recorded = co_await record_failure(kind);
        if (!recorded) co_return co_await give_committed(nullptr);
        co_return co_await send_recorded(*recorded);
    }
    const auto settled = co_await settle_record(verdict, outcome, nullptr);
    if (settled == Settled::by_upstream) co_return co_await give_committed(nullptr);
    core::Problem problem;
    problem.kind = kind;
    co_await request_.refuse(std::move(problem), proxy::outcome_of(kind));
}

Task<void> Recorder::settle_as_unsent(std::string_view why) {
    const core::UpstreamOutcome outcome = Failure{Failure::Cause::unreachable, 0};
    const auto verdict = core::classify(policy_, outcome, held_.hold.attempt);
    request_.worker.shared.log.limited(std::string("route ").append(request_.route.name), why);
    co_await settle_record(verdict, outcome, nullptr);
    auto problem = core::problem_of(
        ProblemKind::overloaded,
        "The request could not be sent while its key was held for it. It was not sent: retry with the same key.");
    problem.retry_after = std::chrono::seconds(1);
    co_await request_.refuse(std::move(problem), telemetry::Outcome::rejected);
}

Task<void> Recorder::settle_as_failed() {
    request_.report.outcome = telemetry::Outcome::bad_gateway;
    const auto recorded = co_await record_failure(ProblemKind::upstream_failed);
    if (!recorded) co_return co_await give_committed(nullptr);
    co_await send_recorded(*recorded);
}

Task<void> Recorder::settle_as_done(http::ResponseHead received, std::string body) {
    auto head = http::for_client(received, proxy::http_date_now());
    auto response = response_of(head);
    response->body_bytes = body.size();
    response->body = std::move(body);
    UpstreamResponse answer;
    answer.status = received.status;
    answer.keeping = keeping_of(received);
    if (response->body_bytes > policy_.record.body_limit) answer.keeping = UpstreamResponse::Keeping::too_large;
    const core::UpstreamOutcome outcome = answer;
    const bool kept = answer.keeping == UpstreamResponse::Keeping::replayable;
    const auto settled =
        co_await settle_record(kept ? Disposition::complete : Disposition::complete_unreplayable, outcome, response);
    request_.edit(head);
    if (settled == Settled::not_yet && tells()) head.fields.set(not_recorded_field, "false");
    request_.report.outcome = telemetry::Outcome::forwarded;
    co_await request_.client.send(std::move(head), response->body);
}

Task<Recorder::Settled> Recorder::settle_as_not_done() {
    FinalWrite settlement = store::Release{held_.hold};
    co_return co_await settle_by(std::move(settlement));
}

Task<Recorder::Settled> Recorder::settle_as_unclear(std::string why, store::FencingToken asked_about) {
    FinalWrite settlement = store::MarkUnknown{held_.hold, std::move(why), asked_about};
    co_return co_await settle_by(std::move(settlement));
}

Task<void> Recorder::settle_as_dropped(std::string why) {
    FinalWrite settlement = store::Complete{held_.hold, core::State::not_replayable, nullptr, std::move(why)};
    co_await settle_by(std::move(settlement));
}

Task<void> Recorder::send_recorded(const core::StoredResponse& response) {
    http::ResponseHead head;
    head.status = response.status;
    head.reason = response.reason;
    head.fields = response.fields;
    request_.edit(head);  // as on every replay of it
    co_await request_.client.send(std::move(head), response.body);
}

Task<std::shared_ptr<const core::StoredResponse>> Recorder::record_failure(ProblemKind kind) {
    core::Problem problem;
    problem.kind = kind;
    auto rendered = request_.render(problem);
    auto response = std::make_shared<core::StoredResponse>();
    response->status = rendered.status;
    response->reason = std::move(rendered.reason);
    response->fields = std::move(rendered.fields);
    response->fields.add("Date", proxy::http_date_now());
    response->body = std::move(rendered.body);
    response->body_bytes = response->body.size();
    response->span = request_.report.tracing.span;
    UpstreamResponse answer;
    answer.status = response->status;
    const core::UpstreamOutcome outcome = answer;
    const auto settled = co_await settle_record(Disposition::complete, outcome, response);
    if (settled == Settled::by_upstream) co_return nullptr;
    if (settled != Settled::not_yet || !tells()) co_return response;
    auto marked = std::make_shared<core::StoredResponse>(*response);  // what is recorded later has no mark
    marked->fields.set(not_recorded_field, "false");
    co_return marked;
}

Task<Recorder::Settled> Recorder::settle_record(Disposition verdict, const core::UpstreamOutcome& outcome,
                                                std::shared_ptr<const core::StoredResponse> response) {
    ending_.reason = core::reason_text(outcome);
    if (core::may_have_begun(policy_, outcome, verdict)) {
        const bool begun = co_await may_have_checkpoint();
        if (begun) verdict = Disposition::unknown;
        if (begun) ending_.reason.append(", and may have noted a checkpoint before");
    }
    ending_.verdict = verdict;
    FinalWrite settlement;
    switch (verdict) {
        case Disposition::complete:
            settlement = store::Complete{held_.hold, core::State::completed, std::move(response), {}};
            break;
        case Disposition::complete_unreplayable: {
            const auto keeping = std::get<UpstreamResponse>(outcome).keeping;
            settlement = store::Complete{held_.hold, core::State::not_replayable, nullptr,
                                         std::string(unreplayable_reason(keeping))};
            break;
        }
        case Disposition::release: settlement = store::Release{held_.hold}; break;
        case Disposition::unknown:
        case Disposition::not_taken:
        case Disposition::turned_down:
        case Disposition::complete_failure: settlement = store::MarkUnknown{held_.hold, ending_.reason}; break;
    }
    co_return co_await settle_by(std::move(settlement));
}

Task<Recorder::Settled> Recorder::settle_by(FinalWrite settlement) {
    proxy::Worker& worker = request_.worker;
    const telemetry::ScopedTimer watch(request_.report.store, name_of(settlement));
    store::StoreResult<store::WriteResult> settled = store::StoreError{};
    if (!std::holds_alternative<store::Complete>(settlement)) held_.delivered.reset();
    if (!late_body_) settled = co_await settle(*worker.store, settlement, held_.delivered);
    if (settled.has_error()) {
        request_.report.store.present().fault = telemetry::name_of(settled.error().kind);
        telemetry::Metrics::unrecorded(request_.counts());
        worker.settler.later(PendingWrite{std::move(settlement), &request_.counts(), std::move(held_.permit),
                                          std::move(held_.lease), std::move(late_body_), std::move(held_.delivered)});
        co_return Settled::not_yet;
    }
    held_.lease.drop();
    if (*settled == store::WriteResult::committed) co_return co_await follow_upstream();
    const bool stale = *settled == store::WriteResult::stale;
    ending_.moved_on = stale;
    if (stale && std::holds_alternative<store::Complete>(settlement)) {
        note_late_answer(worker.shared.log, request_.counts(), worker.shared.log_names.of_record(held_.hold.id));
    }
    const bool awaited = !stale && held_.permit.watched();
    held_.permit.leave(awaited ? record_after(settlement) : nullptr);
    co_return stale ? Settled::not_yet : Settled::yes;
}

/// Those who wait get it too.
Task<Recorder::Settled> Recorder::follow_upstream() {
    ending_.verdict = core::Disposition::complete;
    if (!tells()) co_return Settled::yes;
    store::Lookup wanted;
    wanted.id = held_.hold.id;
    auto seen = co_await request_.worker.store->lookup(wanted);
    if (seen.has_error()) {
        request_.worker.shared.log.limited("store", seen.error().detail);
    } else if (*seen && (*seen)->state == core::State::completed) {
        committed_ = std::make_shared<const core::Record>(std::move(**seen));
    }
    held_.permit.leave(committed_);
    co_return Settled::by_upstream;
}

Task<bool> Recorder::is_committed() {
    if (!policy_.expose_token || !tells()) co_return false;
    store::Lookup wanted;
    wanted.id = held_.hold.id;
    auto seen = co_await request_.worker.store->lookup(wanted);
    // Not to be had now: what is settled in the end tells.
    if (seen.has_error() || !*seen) co_return false;
    const auto& record = **seen;
    const bool ours = record.attempt == held_.hold.attempt && record.created_ms == held_.created_ms;
    if (record.state != core::State::completed || !ours) co_return false;
    ending_.verdict = core::Disposition::complete;
    committed_ = std::make_shared<const core::Record>(std::move(**seen));
    held_.lease.drop();
    held_.permit.leave(committed_);
    co_return true;
}

Task<bool> Recorder::may_have_checkpoint() const {
    store::GetCheckpoint wanted;
    wanted.id = held_.hold.id;
    wanted.created_ms = held_.created_ms;
    const auto point = co_await request_.worker.store->execute(wanted);
    if (point.has_error()) request_.worker.shared.log.limited("store", point.error().detail);
    co_return point.has_error() || point->has_value();
}

Task<void> Recorder::give_committed(const core::StoredResponse* sent) {
    if (committed_) {
        if (sent != nullptr && differs(*sent)) note_overruled(*sent);
        co_return co_await answer_first(request_, *committed_);
    }
    // What came over HTTP may be another answer than the one that every retry will get.
    auto problem = core::problem_of(core::ProblemKind::store_unavailable,
                                    "The request was executed, and its answer is recorded. It cannot be read just now: "
                                    "retry with the same key.");
    problem.retry_after = std::chrono::seconds(1);
    co_await request_.refuse(std::move(problem), telemetry::Outcome::store_unavailable);
}

Task<void> Recorder::end_overtaken_stream(const core::StoredResponse& sent, std::string_view last_piece) {
    if (committed_ && !differs(sent)) co_return co_await request_.client.write_last(last_piece);
    request_.client.abort();  // the retry gets the answer that stands
    note_overruled(sent);
}

/// By status, length and, where both lie in memory, content. An upstream's server adds fields that its transaction knew
/// nothing of.
bool Recorder::differs(const core::StoredResponse& sent) const {
    const auto& stands = *committed_->response;
    if (sent.status != stands.status || sent.body_bytes != stands.body_bytes) return true;
    const bool comparable = stands.chunks == 0 && sent.body.size() == sent.body_bytes;
    return comparable && sent.body != stands.body;
}

void Recorder::note_overruled(const core::StoredResponse& sent) const {
    telemetry::Metrics::overruled_answer(request_.counts());
    std::string text = "the upstream answered ";
    text.append(std::to_string(sent.status)).append(" and had recorded another answer");
    if (committed_) text.append(", ").append(std::to_string(committed_->response->status));
    request_.worker.shared.log.limited(
        std::string("route ").append(request_.route.name),
        text.append("; the recorded one stands: key_hash ").append(request_.report.key_hash));
}

}  // namespace oncegate::idempotency
