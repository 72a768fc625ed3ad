#pragma once
// The compact state of the lifecycle model (lifecycle_model.hpp) and the steps that are possible from each state.

#include <array>
#include <cstdint>
#include <functional>
#include <string_view>

#include "store/lifecycle_model.hpp"

namespace oncegate::lifecycle_model {

/// The progress of a client's request in a proxy.
enum class Phase : std::uint8_t {
    idle,         ///< no request is in progress, so the client may retry
    claiming,     ///< about to claim the key
    taking_over,  ///< about to take over an unknown record
    claimed,      ///< the key is claimed, but the request has not been sent
    sent,         ///< the upstream has finished, but the proxy has not handled the result
    probing,      ///< about to probe the outcome of an earlier attempt
    failing,      ///< about to record an earlier attempt as a failure
};

struct Token {
    std::uint8_t owner = 0;  ///< 0 means no owner
    std::uint8_t attempt = 0;
    friend bool operator==(const Token&, const Token&) = default;
};

struct Client {
    std::uint8_t tries_left = 2;
    Phase phase = Phase::idle;
    Phase after_take_over = Phase::idle;
    std::uint8_t proxy = 0;
    Token token;
    bool lease_certain = false;  ///< the proxy can rely on its lease without querying the store
    core::Disposition disposition = core::Disposition::complete;
};

struct Row {
    bool exists = false;
    core::State state = core::State::in_flight;
    Token token;
    bool lease_valid = false;
    std::uint8_t response = 0;  ///< identifies the recorded response
    friend bool operator==(const Row&, const Row&) = default;
};

/// A write that the proxy makes after the request has ended, because a store call failed or the upstream timed out.
struct PendingWrite {
    enum class Kind : std::uint8_t { none, disposition, lost_claim, late_response };
    Kind kind = Kind::none;
    std::uint8_t proxy = 0;
    Token token;
    core::Disposition disposition = core::Disposition::complete;
};

enum class Invariant : std::uint8_t {
    none,
    one_execution,
    one_execution_per_attempt,
    one_response,
    completed_is_final,
    lease_expires,
    unsent_is_released,
};

struct World {
    Row row;
    std::array<Client, 2> clients;
    PendingWrite pending;
    std::uint8_t executed = 0;       ///< one bit for each attempt that the upstream executed
    std::uint8_t responses = 0;      ///< a counter that gives each response a unique number
    std::uint8_t sent_response = 0;  ///< the response that a client received as the recorded one
    Invariant violated = Invariant::none;
};

struct Event {
    std::uint8_t client = 0;  ///< 1 or 2, or 0 if the event does not belong to a client
    std::string_view description;
};

class Steps {
 public:
    using Visit = std::function<void(const World& next, const Event& event)>;

    /// `policy` and `rules` must outlive this object.
    Steps(const core::Policy& policy, const Rules& rules) : policy_(policy), rules_(rules) {}

    /// Calls `visit` for each state that is reachable from `world` in one step.
    void for_each_successor(const World& world, const Visit& visit) const;

 private:
    void client_steps(const World& world, std::uint8_t index, const Visit& visit) const;
    void arrive(const World& world, std::uint8_t index, const Visit& visit) const;
    void try_claim(const World& world, std::uint8_t index, const Visit& visit) const;
    void handle_existing(World& world, Client& client, core::State existing) const;
    void send(const World& world, std::uint8_t index, const Visit& visit) const;
    void record_result(const World& world, std::uint8_t index, const Visit& visit) const;
    void probe(const World& world, std::uint8_t index, const Visit& visit) const;
    void environment_steps(const World& world, const Visit& visit) const;
    void retry_pending(const World& world, const Visit& visit) const;

    std::optional<core::State> claim(World& world, Client& client) const;
    bool renew(World& world, Client& client) const;
    bool finalize(World& world, const Token& token, core::Disposition disposition) const;
    void execute(World& world, const Token& token) const;
    static void send_recorded(World& world, const Token& token);

    const core::Policy& policy_;
    const Rules& rules_;
};

}  // namespace oncegate::lifecycle_model
