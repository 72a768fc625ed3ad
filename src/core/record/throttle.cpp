#include "core/record/throttle.hpp"

#include <algorithm>
#include <boost/container_hash/hash.hpp>
#include <cmath>

namespace oncegate::core {

namespace {

using namespace std::chrono_literals;

/// Twenty definite responses offset an unknown outcome, so evenly spread failures below 5% cause no cut.
constexpr double definite_credit = 0.05;
constexpr double first_cut_score = 10;
constexpr double further_cut_score = 3;
/// The new limit is this fraction of the concurrency at which the requests failed.
constexpr double cut_factor = 0.9;
constexpr double slow_growth = 0.05;
/// Each return to the level that failed blocks more keys, so the pause doubles with each cut.
constexpr auto max_pause = 8s;
constexpr auto max_pause_at_zero = 4s;
constexpr auto idle_reset = 10s;
constexpr auto idle_reset_at_zero = 60s;
/// The number of limiters of each kind. Sources with the same remainder share one.
constexpr std::size_t buckets = 16'384;

constexpr bool is_per_client(std::size_t kind) { return (kind & 1U) != 0; }
constexpr bool is_per_endpoint(std::size_t kind) { return (kind & 2U) != 0; }

}  // namespace

bool Throttle::Limiter::admits(Time now) {
    if (limit != unlimited && now - last_needed >= (limit > 0 ? idle_reset : idle_reset_at_zero))
        *this = {.in_flight = in_flight};
    if (limit == 0 ? now >= paused_until : in_flight + 1 <= limit) return true;
    last_needed = now;
    return false;
}

void Throttle::Limiter::on_definite(int level, Time now) {
    score = std::max(0.0, score - definite_credit);
    if (score == 0) level_sum = failures = 0;
    if (limit == 0) {
        // The upstream has recovered, and its capacity is not known.
        limit = growth = 1;
        pause = 0s;
        paused_until = last_needed = now;
    } else if (now >= paused_until && 2 * level >= limit) {
        limit += growth;
    }
}

void Throttle::Limiter::on_unknown(int level, Time now) {
    level_sum += level;
    ++failures;
    if (++score < (limit == unlimited ? first_cut_score : further_cut_score)) return;
    limit = std::floor(cut_factor * std::min(limit, level_sum / failures));
    growth = slow_growth;
    score = level_sum = failures = 0;
    pause = std::clamp<std::chrono::seconds>(2 * pause, 1s, limit == 0 ? max_pause_at_zero : max_pause);
    paused_until = now + pause;
    last_cut = last_needed = now;
}

std::array<Throttle::Limiter*, 4> Throttle::limiters_of(Source source) {
    std::array<Limiter*, 4> result{};
    for (std::size_t kind = 0; kind < result.size(); ++kind) {
        std::size_t hash = is_per_client(kind) ? source.client : 0;
        if (is_per_endpoint(kind)) boost::hash_combine(hash, source.endpoint);
        result[kind] = &limiters_[kind * buckets + hash % buckets];
    }
    return result;
}

std::optional<Throttle::Ticket> Throttle::admit(Source source, Time now) {
    const auto limiters = limiters_of(source);
    if (!std::ranges::all_of(limiters, [now](auto* limiter) { return limiter->admits(now); })) return std::nullopt;
    Ticket ticket{source, now};
    for (std::size_t kind = 0; kind < limiters.size(); ++kind) {
        auto& limiter = *limiters[kind];
        ticket.levels[kind] = ++limiter.in_flight;
        if (limiter.limit == 0) limiter.paused_until = now + limiter.pause;
    }
    return ticket;
}

void Throttle::finish(const Ticket& ticket, Outcome outcome, Time now) {
    const auto limiters = limiters_of(ticket.source);
    for (std::size_t kind = 0; kind < limiters.size(); ++kind) {
        auto& limiter = *limiters[kind];
        --limiter.in_flight;
        // The last cut has already responded to the load under which this request was admitted.
        if (ticket.admitted <= limiter.last_cut) continue;
        if (outcome == Outcome::not_served && limiter.limit == 0) limiter.paused_until = now;
        if (outcome == Outcome::definite) limiter.on_definite(ticket.levels[kind], now);
        const auto& previous = limiter.last_failure;
        const bool is_independent = (is_per_client(kind) || ticket.source.client != previous.client) &&
                                    (is_per_endpoint(kind) || ticket.source.endpoint != previous.endpoint);
        if (outcome != Outcome::unknown || (limiter.score > 0 && !is_independent)) continue;
        limiter.last_failure = ticket.source;
        limiter.on_unknown(ticket.levels[kind], now);
    }
}

}  // namespace oncegate::core
