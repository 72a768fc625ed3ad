#include "idempotency/finalizer.hpp"

#include <algorithm>
#include <array>
#include <boost/asio/this_coro.hpp>

#include "base/crypto/sha256.hpp"

namespace oncegate::idempotency {

using std::chrono::milliseconds;
using Settling = store::StoreResult<store::WriteResult>;

namespace {

constexpr std::size_t waiting_max = 10'000;
constexpr std::uint64_t memory_bytes_max = 64ULL << 20;
constexpr std::uint64_t file_bytes_max = 4ULL << 30;
constexpr milliseconds write_backoff_min{100};
constexpr milliseconds write_backoff_max{2'000};
constexpr std::chrono::hours write_retry_timeout{1};
constexpr std::array<milliseconds, 3> pauses_of_insistence{milliseconds(0), milliseconds(2'000), milliseconds(10'000)};
constexpr milliseconds drain_check{200};

std::uint64_t memory_of(const PendingWrite& unsettled) {
    const auto* complete = std::get_if<store::Complete>(&unsettled.settlement);
    return complete != nullptr && complete->response ? complete->response->body.size() : 0;
}

std::uint64_t file_of(const PendingWrite& unsettled) {
    return unsettled.late_body ? unsettled.late_body->bytes.size() : 0;
}

/// False when the task is to end.
Task<bool> paused(milliseconds pause) {
    Timer timer(co_await asio::this_coro::executor, pause);
    const auto [stopped] = co_await timer.async_wait(as_result);
    co_return !stopped;
}

}  // namespace

std::string_view name_of(const FinalWrite& settlement) {
    if (std::holds_alternative<store::Complete>(settlement)) return "complete";
    return std::holds_alternative<store::Release>(settlement) ? "release" : "mark_unknown";
}

Task<Settling> settle(store::Store& store, FinalWrite settlement, std::optional<store::AdvanceSequence> delivered) {
    if (delivered) {
        const auto noted = co_await store.execute(std::move(*delivered));
        if (noted.has_error()) co_return noted.error();
    }
    if (auto* complete = std::get_if<store::Complete>(&settlement)) co_return co_await store.complete(*complete);
    if (auto* release = std::get_if<store::Release>(&settlement)) co_return co_await store.release(*release);
    co_return co_await store.mark_unknown(std::get<store::MarkUnknown>(settlement));
}

void note_late_answer(telemetry::Logger& log, telemetry::Metrics::Route& route, const std::string& key_hash) {
    telemetry::Metrics::stale_completion(route);
    std::string text = "an answer came after its key had moved on: the request may have been executed twice; record ";
    log.limited("late answers", text.append(key_hash));
}

class Finalizer::Waiting {
 public:
    Waiting(Finalizer& settler, std::uint64_t memory_bytes, std::uint64_t file_bytes)
        : settler_(settler), memory_bytes_(memory_bytes), file_bytes_(file_bytes) {
        ++settler_.waiting_;
        settler_.memory_bytes_ += memory_bytes_;
        settler_.file_bytes_ += file_bytes_;
    }
    ~Waiting() {
        --settler_.waiting_;
        settler_.memory_bytes_ -= memory_bytes_;
        settler_.file_bytes_ -= file_bytes_;
    }
    Waiting(const Waiting&) = delete;
    Waiting& operator=(const Waiting&) = delete;

 private:
    Finalizer& settler_;
    std::uint64_t memory_bytes_;
    std::uint64_t file_bytes_;
};

bool Finalizer::full(std::uint64_t memory_bytes, std::uint64_t file_bytes) const {
    return waiting_ >= waiting_max || memory_bytes_ + memory_bytes > memory_bytes_max ||
           file_bytes_ + file_bytes > file_bytes_max;
}

void Finalizer::later(PendingWrite unsettled) {
    if (full(memory_of(unsettled), file_of(unsettled))) {
        log_.error("too many records wait for the store: one outcome is left to become unknown");
        return;
    }
    tasks_.spawn(settle_later(std::move(unsettled)));
}

void Finalizer::later(store::Reschedule postponement) {
    if (full(0, 0)) {
        log_.error("too many records wait for the store: what becomes of one kept request is left untold");
        return;
    }
    tasks_.spawn(postpone_later(std::move(postponement)));
}

void Finalizer::let_go(const core::RecordId& id, const core::OwnerToken& owner) {
    if (full(0, 0)) return;
    tasks_.spawn(insist(id, owner));
}

Task<Settling> Finalizer::try_once(PendingWrite& unsettled) {
    if (unsettled.late_body) {
        const auto hold = std::get<store::Complete>(unsettled.settlement).hold;
        const auto stored = co_await flush_pending(store_, hold, *unsettled.late_body);
        if (stored.has_error() || *stored == store::WriteResult::stale) co_return stored;
    }
    co_return co_await settle(store_, unsettled.settlement, unsettled.delivered);
}

Task<void> Finalizer::settle_later(PendingWrite unsettled) {
    PendingWrite held(std::move(unsettled));
    const Waiting counted(*this, memory_of(held), file_of(held));
    const auto until = std::chrono::steady_clock::now() + write_retry_timeout;
    auto next_pause = write_backoff_min;
    while (std::chrono::steady_clock::now() < until) {
        if (!co_await paused(next_pause)) co_return;
        const auto settled = co_await try_once(held);
        if (settled.has_value()) {
            const auto* completion = std::get_if<store::Complete>(&held.settlement);
            if (completion != nullptr && *settled == store::WriteResult::stale) {
                note_late_answer(log_, *held.route, log_names_.of_record(completion->hold.id));
            }
            co_return;
        }
        next_pause = std::min(next_pause * 2, write_backoff_max);
    }
}

Task<void> Finalizer::postpone_later(store::Reschedule postponement) {
    const Waiting counted(*this, 0, 0);
    const auto until = std::chrono::steady_clock::now() + write_retry_timeout;
    auto next_pause = write_backoff_min;
    while (std::chrono::steady_clock::now() < until) {
        if (!co_await paused(next_pause)) co_return;
        const auto heard = co_await store_.execute(postponement);
        if (heard.has_value()) co_return;
        next_pause = std::min(next_pause * 2, write_backoff_max);
    }
}

Task<void> Finalizer::insist(core::RecordId id, core::OwnerToken owner) {
    const Waiting counted(*this, 0, 0);
    for (const auto pause : pauses_of_insistence) {
        for (auto left = pause; left > milliseconds(0) && !draining_; left -= drain_check) {
            if (!co_await paused(std::min(left, drain_check))) co_return;
        }
        co_await let_go_once(id, owner);
        if (draining_) co_return;
    }
}

Task<void> Finalizer::let_go_once(core::RecordId id, core::OwnerToken owner) {
    const store::Release first_attempt{store::FencingToken{id, owner, 1, 0, true}};
    const store::MarkUnknown any_attempt{store::FencingToken{id, owner, 0},
                                         "the store broke off while the key was being claimed"};
    const auto until = std::chrono::steady_clock::now() + write_retry_timeout;
    auto next_pause = write_backoff_min;
    while (std::chrono::steady_clock::now() < until) {
        if (!co_await paused(next_pause)) co_return;
        auto settled = co_await store_.release(first_attempt);
        if (settled.has_value() && *settled == store::WriteResult::stale)
            settled = co_await store_.mark_unknown(any_attempt);
        if (settled.has_value()) co_return;
        next_pause = std::min(next_pause * 2, write_backoff_max);
    }
}

}  // namespace oncegate::idempotency
