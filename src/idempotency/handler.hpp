#pragma once
// One keyed request, from its key to its answer. Carries out what core/decide and core/classify say and reads like
// section 3 of the contract: claim, then by what stood there forward, replay, wait, take over, ask or refuse. In shadow
// mode it is forwarded all the same, and what it would have got is only noted.

#include <chrono>
#include <memory>

#include "async/task.hpp"
#include "core/record/decide.hpp"
#include "idempotency/identity.hpp"
#include "idempotency/recorder.hpp"
#include "idempotency/single_flight.hpp"
#include "proxy/passthrough.hpp"
#include "proxy/request_context.hpp"
#include "proxy/subrequest.hpp"

namespace oncegate::idempotency {

/// Lives in the session's frame; used once. The request's route has a policy that is enforced for its method.
class Handler {
 public:
    explicit Handler(proxy::RequestContext& request)
        : request_(request), policy_(*request.route.policy), content_(request) {}

    Task<void> run();

 private:
    using Clock = std::chrono::steady_clock;

    /// Whether the request has its answer, or must look again at what stands now.
    enum class Progress : std::uint8_t { answered, look_again };

    // What stands: exchange.cpp
    Task<void> look();
    Task<bool> find_ticket();
    Task<void> refuse_to_keep();
    Task<bool> still_allowed();
    Task<void> give(const core::Record& record);
    Task<Progress> with_permit(SingleFlight::Permit permit);
    Task<Progress> with_watch(SingleFlight::Watch watch);
    Task<Progress> act_on(SingleFlight::Permit permit, std::shared_ptr<const core::Record> standing);
    Task<Progress> wait_elsewhere(SingleFlight::Permit permit);
    /// Whether the key has a record, as far as the store could still say.
    enum class Stands : std::uint8_t { perhaps, surely };
    Task<Progress> store_is_down(SingleFlight::Permit permit, store::StoreError fault, core::OwnerToken owner,
                                 Stands stands);
    Task<void> answer_from(const core::Record& record);
    Task<void> accept();
    Task<void> reject(core::ProblemKind kind, const core::Fingerprint* standing);
    Task<void> turn_away(proxy::Rejection refusal);
    Task<void> pass_over(telemetry::Outcome would_be);
    Task<void> pass_on(proxy::Mark mark);
    core::Problem problem_of(core::ProblemKind kind, const core::Fingerprint* standing) const;
    core::DecisionInput facts_about(const core::Fingerprint& standing) const;
    const core::Fingerprint& as_of(const core::Fingerprint& standing) const;
    std::chrono::milliseconds patience_left() const;
    bool shadows() const { return policy_.mode == core::Mode::shadow; }

    // What a claim of ours leads to: exchange_claim.cpp
    store::Claim new_claim(const core::Fingerprint& fingerprint);
    ActiveClaim held_of(SingleFlight::Permit permit, const store::Claimed& claimed,
                        const core::OwnerToken& owner) const;
    Task<Progress> take_over(SingleFlight::Permit permit, const core::Record& standing, core::Action action);
    Task<std::optional<proxy::SideAnswer>> ask_upstream();
    void note_question(std::string_view what) const;
    Task<Progress> ask(ActiveClaim held, store::FencingToken asked_about, core::milliseconds age);
    Task<void> forward(SingleFlight::Permit permit, store::Claimed claimed, core::OwnerToken owner);
    void look_for_suspects();
    void note_late_use();
    http::RequestHead message_head() const;
    bool takes_in() const { return policy_.delivery == core::Delivery::async; }

    proxy::RequestContext& request_;
    const core::Policy& policy_;
    proxy::BufferedBody content_;
    std::optional<RequestIdentity> ticket_;
    Clock::time_point wait_until_{};
    mutable std::optional<core::Fingerprint> of_old_;   ///< by the rules of an earlier day, once that was made
    Clock::time_point claim_sent_{};                    ///< when the last claim was handed to the store
    std::shared_ptr<const store::StoredRequest> kept_;  ///< once a claim took it along
    bool waited_ = false;                               ///< since the request was authorised
};

}  // namespace oncegate::idempotency
