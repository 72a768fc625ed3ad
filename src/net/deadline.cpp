#include "net/deadline.hpp"

#include "base/clock.hpp"

namespace oncegate::net {

using clock = base::SteadyClock;

namespace {

constexpr auto never = clock::time_point::max();
constexpr auto distant_past = clock::time_point::min();

}  // namespace

struct Deadline::State {
    State(Stream& owner, const Executor& executor, std::function<bool()> progress_check)
        : stream(&owner), made_progress(std::move(progress_check)), timer(executor) {}

    Stream* stream;  ///< Null after the stream is destroyed.
    std::function<bool()> made_progress;
    Timer timer;
    clock::time_point expires_at = never;
    milliseconds timeout{0};              ///< The timeout from which `expires_at` was computed.
    clock::time_point armed_for = never;  ///< The expiry of the timer, or `never` if it is not armed.
    std::uint64_t generation = 0;         ///< Identifies the current timer wait. Older waits are ignored.
    std::uint64_t expirations = 0;

    static void arm(const std::shared_ptr<State>& self) {
        self->armed_for = self->expires_at;
        self->timer.expires_at(self->expires_at);
        self->timer.async_wait([self, wait_id = ++self->generation](error_code) {
            if (self->stream != nullptr && wait_id == self->generation) on_timer(self);
        });
    }

    static void set(const std::shared_ptr<State>& self, milliseconds timeout) {
        const auto now = base::SteadyClock::coarse_now();
        self->timeout = timeout;
        // A timeout that would overflow the clock disables the deadline.
        self->expires_at = timeout < std::chrono::duration_cast<milliseconds>(never - now) ? now + timeout : never;
        if (self->expires_at < self->armed_for) arm(self);
    }

    static void on_timer(const std::shared_ptr<State>& self) {
        self->armed_for = never;
        if (self->expires_at == never) return;
        if (clock::now() < self->expires_at) return arm(self);
        if (self->made_progress()) return set(self, self->timeout);
        ++self->expirations;
        self->expires_at = distant_past;  // New operations must time out even if the coarse clock still lags.
        self->stream->cancel();
    }
};

Deadline::Deadline(Stream& stream, const Executor& executor, std::function<bool()> made_progress)
    : state_(std::make_shared<State>(stream, executor, std::move(made_progress))) {}

Deadline::~Deadline() {
    state_->stream = nullptr;
    state_->timer.cancel();
}

void Deadline::set(milliseconds timeout) { State::set(state_, timeout); }

void Deadline::extend() {
    if (state_->expires_at != never) set(state_->timeout);
}

void Deadline::clear() { state_->expires_at = never; }

bool Deadline::expired() const {
    return state_->expires_at != never && base::SteadyClock::coarse_now() >= state_->expires_at;
}

std::uint64_t Deadline::expirations() const { return state_->expirations; }

}  // namespace oncegate::net
