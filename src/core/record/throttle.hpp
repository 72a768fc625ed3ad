#pragma once
// Limits the concurrency of new keys while an upstream turns them into unknown outcomes. Each unknown outcome blocks a
// key until an operator resolves it, whereas a request that the proxy refuses has certainly not been executed.

#include <array>
#include <chrono>
#include <cstdint>
#include <limits>
#include <optional>
#include <unordered_map>

namespace oncegate::core {

/// The state for one upstream. It has a limiter for the upstream, for each endpoint, for each client, and for each
/// client at each endpoint. An unknown outcome counts in a shared limiter only if its client and endpoint differ from
/// those of the previous one, so neither can limit the others alone. Memory use is bounded. Not thread-safe.
class Throttle {
 public:
    using Time = std::chrono::steady_clock::time_point;

    /// Arbitrary hashes of a request's client and endpoint.
    struct Source {
        std::size_t client = 0;
        std::size_t endpoint = 0;
    };
    /// An admitted request. The caller must pass it to finish() exactly once.
    struct Ticket {
        Source source;
        Time admitted;
        std::array<int, 4> levels{};  ///< The concurrency in each limiter, including this request.
    };
    enum class Outcome : std::uint8_t {
        not_served,  ///< The request was not sent, or the upstream shed it.
        definite,
        unknown,
    };

    /// Returns nullopt if the request must be refused.
    std::optional<Ticket> admit(Source source, Time now);
    void finish(const Ticket& ticket, Outcome outcome, Time now);

 private:
    struct Limiter {
        static constexpr double unlimited = std::numeric_limits<double>::infinity();

        int in_flight = 0;
        double limit = unlimited;  ///< At zero, a single request is admitted after each pause.
        double growth = 0;         ///< The increase of the limit for each definite response.
        double score = 0;          ///< Rises with unknown outcomes, and falls with definite ones.
        double level_sum = 0;      ///< Of the unknown outcomes since the score was zero.
        int failures = 0;          ///< The number of those outcomes.
        Source last_failure{};
        std::chrono::seconds pause{0};
        Time last_cut = Time::min();
        Time paused_until{};  ///< The limit does not grow before this time.
        Time last_needed{};   ///< The last cut or refusal.

        bool admits(Time now);
        void on_definite(int level, Time now);
        void on_unknown(int level, Time now);
    };

    std::array<Limiter*, 4> limiters_of(Source source);

    std::unordered_map<std::size_t, Limiter> limiters_;
};

}  // namespace oncegate::core
