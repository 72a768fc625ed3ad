#include "net/deadline.hpp"

#include "async/coarse_clock.hpp"

namespace oncegate::net {

using clock = std::chrono::steady_clock;

namespace {

constexpr auto never = clock::time_point::max();
constexpr auto long_ago = clock::time_point::min();

}  // namespace

struct Deadline::State {
    State(Stream& owner, const Executor& executor, std::function<bool()> moving)
        : stream(&owner), made_progress(std::move(moving)), timer(executor) {}

    Stream* stream;  ///< null once the stream is gone
    std::function<bool()> made_progress;
    Timer timer;
    clock::time_point due = never;
    milliseconds limit{0};                ///< that `due` was made of
    clock::time_point armed_for = never;  ///< never: no wait that counts is under way
    std::uint64_t generation = 0;         ///< number of the wait that counts; older ones are ignored
    std::uint64_t expirations = 0;

    static void arm(const std::shared_ptr<State>& self) {
        self->armed_for = self->due;
        self->timer.expires_at(self->due);
        self->timer.async_wait([self, number = ++self->generation](error_code) {
            if (self->stream != nullptr && number == self->generation) on_wake(self);
        });
    }

    static void set(const std::shared_ptr<State>& self, milliseconds limit) {
        const auto now = async::coarse_now();
        self->limit = limit;
        // A limit too large for the clock is none.
        self->due = limit < std::chrono::duration_cast<milliseconds>(never - now) ? now + limit : never;
        if (self->due < self->armed_for) arm(self);
    }

    static void on_wake(const std::shared_ptr<State>& self) {
        self->armed_for = never;
        if (self->due == never) return;
        if (clock::now() < self->due) return arm(self);
        if (self->made_progress()) return set(self, self->limit);
        ++self->expirations;
        self->due = long_ago;  // what begins from now on finds it passed, whatever the coarse clock says yet
        self->stream->cancel();
    }
};

Deadline::Deadline(Stream& stream, const Executor& executor, std::function<bool()> made_progress)
    : state_(std::make_shared<State>(stream, executor, std::move(made_progress))) {}

Deadline::~Deadline() {
    state_->stream = nullptr;
    state_->timer.cancel();
}

void Deadline::set(milliseconds limit) { State::set(state_, limit); }

void Deadline::extend() {
    if (state_->due != never) set(state_->limit);
}

void Deadline::clear() { state_->due = never; }

bool Deadline::passed() const { return state_->due != never && async::coarse_now() >= state_->due; }

std::uint64_t Deadline::expirations() const { return state_->expirations; }

}  // namespace oncegate::net
