#pragma once
// One situation of the model (record_life.hpp) as small numbers, and everything that can happen next in it.

#include <array>
#include <cstdint>
#include <functional>
#include <string_view>

#include "store/record_life.hpp"

namespace oncegate::record_life {

/// What a proxy does for a client's request.
enum class Phase : std::uint8_t {
    idle,         ///< no proxy has it: the client has an answer, or none and may repeat it
    looking,      ///< about to claim the key
    taking_over,  ///< met an unknown outcome, and is about to claim that record
    claimed,      ///< the key is held, and nothing has been sent
    sent,         ///< the upstream has done what it will do; the proxy has yet to hear of it
    asking,       ///< the upstream is about to be asked about an earlier attempt
    failing,      ///< the failure of an earlier attempt is about to be recorded as the answer
};

struct Hold {
    std::uint8_t owner = 0;  ///< 0: none
    std::uint8_t attempt = 0;
    friend bool operator==(const Hold&, const Hold&) = default;
};

struct Client {
    std::uint8_t tries_left = 2;
    Phase phase = Phase::idle;
    Phase after_take_over = Phase::idle;
    std::uint8_t proxy = 0;
    Hold token;
    bool lease_certain = false;  ///< as far as the proxy knows by itself
    core::Disposition verdict = core::Disposition::complete;
};

struct Row {
    bool there = false;
    core::State state = core::State::in_flight;
    Hold token;
    bool lease_stands = false;
    std::uint8_t answer = 0;  ///< which one was recorded
    friend bool operator==(const Row&, const Row&) = default;
};

/// What a proxy settles later, because the store did not answer it.
struct Unsettled {
    enum class Kind : std::uint8_t { nothing, verdict, lost_claim };
    Kind kind = Kind::nothing;
    std::uint8_t proxy = 0;
    Hold token;
    core::Disposition verdict = core::Disposition::complete;
};

enum class Promise : std::uint8_t {
    kept,
    one_execution,
    attempts_are_executions,
    one_answer,
    completed_stands,
    lease_ends,
};

struct World {
    Row row;
    std::array<Client, 2> clients;
    Unsettled unsettled;
    std::uint8_t executed = 0;  ///< by the upstream: one bit an attempt
    std::uint8_t answers = 0;   ///< that were recorded
    std::uint8_t told = 0;      ///< the recorded answer that a client was given
    Promise broken = Promise::kept;
};

struct Event {
    std::uint8_t client = 0;  ///< 1 or 2; 0: `what` says it all
    std::string_view what;
};

class Steps {
 public:
    using Visit = std::function<void(const World& next, const Event& event)>;

    /// Refers to both.
    Steps(const core::Policy& policy, const Rules& rules) : policy_(policy), rules_(rules) {}

    void from(const World& world, const Visit& visit) const;

 private:
    void from_client(const World& world, std::uint8_t index, const Visit& visit) const;
    void arrive(const World& world, std::uint8_t index, const Visit& visit) const;
    void look(const World& world, std::uint8_t index, const Visit& visit) const;
    void act_on(World& world, Client& client, core::State standing) const;
    void send(const World& world, std::uint8_t index, const Visit& visit) const;
    void hear(const World& world, std::uint8_t index, const Visit& visit) const;
    void ask(const World& world, std::uint8_t index, const Visit& visit) const;
    void from_outside(const World& world, const Visit& visit) const;
    void settle_late(const World& world, const Visit& visit) const;

    std::optional<core::State> claim(World& world, Client& client) const;
    bool renew(World& world, Client& client) const;
    bool settle(World& world, const Hold& token, core::Disposition verdict) const;
    void execute(World& world, const Hold& token) const;
    static void tell(World& world, const Hold& whose);

    const core::Policy& policy_;
    const Rules& rules_;
};

}  // namespace oncegate::record_life
