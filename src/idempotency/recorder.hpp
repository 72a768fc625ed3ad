#pragma once
// A response on its two ways: to the record and to the client. A small one is recorded first and sent then. A large one
// streams to the client while its chunks are stored, and its last piece is held back until the record is complete: no
// client ever holds a whole answer that the record does not.

#include <chrono>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "async/task.hpp"
#include "core/record/classify.hpp"
#include "core/record/record.hpp"
#include "idempotency/chunk_writer.hpp"
#include "idempotency/identity.hpp"
#include "idempotency/single_flight.hpp"
#include "proxy/attempt.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::idempotency {

/// The claim that a delivery settles.
struct ActiveClaim {
    store::FencingToken hold;
    std::int64_t created_ms = 0;
    SingleFlight::Permit permit;
    LeaseRenewer::Guard lease;
    std::optional<store::AdvanceSequence> delivered =
        std::nullopt;  ///< with `order`: noted before the record completes
};

/// What an attempt came to, for who sends requests without their clients.
struct AttemptResult {
    core::Disposition verdict = core::Disposition::unknown;
    std::string reason;                   ///< for people
    std::chrono::seconds retry_after{0};  ///< what the upstream asked for
    bool moved_on = false;                ///< the record had: what becomes of the request is somebody else's to say
};

/// Lives in its exchange's frame; used once.
class Recorder {
 public:
    Recorder(proxy::RequestContext& request, const RequestIdentity& ticket, ActiveClaim held)
        : request_(request), policy_(*request.route.policy), ticket_(ticket), held_(std::move(held)) {}

    /// The attempt answered with `head`: reads the body, settles the record, answers the client.
    Task<void> deliver(proxy::Attempt& attempt, http::ResponseHead head);

    /// The attempt ended without an answer: settles the record and says so to the client.
    Task<void> broken_off(core::Failure failure);

    /// Nothing was sent, and nothing will be: gives up what is left of the claim and says so to the client. `why` is
    /// for the operator.
    Task<void> settle_as_unsent(std::string_view why);

    /// Nothing is sent, and need not be: the record is completed without a response. `why` is kept with it.
    Task<void> settle_as_dropped(std::string why);

    /// Records the proxy's own 502 as the result of an attempt that nobody will hear of again (`unknown_outcome:
    /// fail`).
    Task<void> settle_as_failed();

    /// Once settled.
    const AttemptResult& ending() const { return ending_; }

    enum class Settled : std::uint8_t {
        yes,
        not_yet,
        by_upstream,  ///< which has recorded the answer itself: that one stands
    };

    /// The upstream was asked and says that it was done (`unknown_outcome: ask`): its answer is the recorded response.
    Task<void> settle_as_done(http::ResponseHead received, std::string body);
    /// It says that it was not done: the key is free.
    Task<Settled> settle_as_not_done();
    /// It does not say: the key is given back to the attempt that it was asked about, should that be alive after all.
    Task<Settled> settle_as_unclear(std::string why, store::FencingToken asked_about);

 private:
    Task<void> deliver_whole(http::ResponseHead head, std::string body, core::UpstreamResponse answer);
    Task<void> deliver_stream(proxy::Attempt& attempt, http::ResponseHead head, std::string begun,
                              core::UpstreamResponse answer);
    Task<void> cut_off(core::Failure failure);

    Task<Settled> settle_record(core::Disposition verdict, const core::UpstreamOutcome& outcome,
                                std::shared_ptr<const core::StoredResponse> response);
    Task<Settled> settle_by(FinalWrite settlement);
    /// Records the proxy's own answer as the result, and gives it: marked where it could not be recorded, null where
    /// the upstream has recorded another one.
    Task<std::shared_ptr<const core::StoredResponse>> record_failure(core::ProblemKind kind);
    Task<void> send_recorded(const core::StoredResponse& response);

    // What the upstream has recorded itself: recording_committed.cpp
    Task<Settled> follow_upstream();
    /// Whether it has, before the head of a large answer goes out.
    Task<bool> is_committed();
    /// Whether this attempt has noted a checkpoint, or may have: the store cannot say.
    Task<bool> may_have_checkpoint() const;
    /// Gives the recorded answer. `sent`: what came over HTTP beside it; null: nothing whole.
    Task<void> give_committed(const core::StoredResponse* sent);
    /// The end of a large answer during which the upstream recorded one itself.
    Task<void> end_overtaken_stream(const core::StoredResponse& sent, std::string_view last_piece);
    bool differs(const core::StoredResponse& sent) const;
    void note_overruled(const core::StoredResponse& sent) const;

    std::shared_ptr<core::StoredResponse> response_of(const http::ResponseHead& head) const;
    /// What duplicates that wait may answer from at once; null: they look again.
    std::shared_ptr<const core::Record> record_after(const FinalWrite& settlement) const;
    /// Whether the answer is passed on as it comes: a stream of events, and in shadow mode every one.
    bool flows(const http::Fields& fields) const;
    /// In shadow mode the client hears nothing of the proxy.
    bool tells() const { return policy_.mode != core::Mode::shadow; }
    core::UpstreamResponse::Keeping keeping_of(const http::ResponseHead& head) const;

    proxy::RequestContext& request_;
    const core::Policy& policy_;
    const RequestIdentity& ticket_;
    ActiveClaim held_;
    AttemptResult ending_;
    std::unique_ptr<PendingBody> late_body_;  ///< of a streamed answer during which the store failed
    std::shared_ptr<const core::Record>
        committed_;  ///< once the upstream has completed the record, and it could be read
};

}  // namespace oncegate::idempotency
