#include "net/deadline.hpp"

#include "async/coarse_clock.hpp"

namespace oncegate::net {

using clock = std::chrono::steady_clock;

namespace {

constexpr auto never = clock::time_point::max();
constexpr auto long_ago = clock::time_point::min();

}  // namespace

struct Deadline::Clockwork {
    Clockwork(Stream& owner, const Executor& executor, std::function<bool()> moving)
        : stream(&owner), still_moving(std::move(moving)), timer(executor) {}

    Stream* stream;  ///< null once the stream is gone
    std::function<bool()> still_moving;
    Timer timer;
    clock::time_point due = never;
    milliseconds limit{0};                ///< that `due` was made of
    clock::time_point armed_for = never;  ///< never: no wait that counts is under way
    std::uint64_t arming = 0;             ///< number of the wait that counts; older ones are ignored
    std::uint64_t expirations = 0;

    static void arm(const std::shared_ptr<Clockwork>& self) {
        self->armed_for = self->due;
        self->timer.expires_at(self->due);
        self->timer.async_wait([self, number = ++self->arming](error_code) {
            if (self->stream != nullptr && number == self->arming) on_wake(self);
        });
    }

    static void set(const std::shared_ptr<Clockwork>& self, milliseconds limit) {
        const auto now = async::coarse_now();
        self->limit = limit;
        // A limit too large for the clock is none.
        self->due = limit < std::chrono::duration_cast<milliseconds>(never - now) ? now + limit : never;
        if (self->due < self->armed_for) arm(self);
    }

    static void on_wake(const std::shared_ptr<Clockwork>& self) {
        self->armed_for = never;
        if (self->due == never) return;
        if (clock::now() < self->due) return arm(self);
        if (self->still_moving()) return set(self, self->limit);
        ++self->expirations;
        self->due = long_ago;  // what begins from now on finds it passed, whatever the coarse clock says yet
        self->stream->cancel();
    }
};

Deadline::Deadline(Stream& stream, const Executor& executor, std::function<bool()> still_moving)
    : clockwork_(std::make_shared<Clockwork>(stream, executor, std::move(still_moving))) {}

Deadline::~Deadline() {
    clockwork_->stream = nullptr;
    clockwork_->timer.cancel();
}

void Deadline::set(milliseconds limit) { Clockwork::set(clockwork_, limit); }

void Deadline::extend() {
    if (clockwork_->due != never) set(clockwork_->limit);
}

void Deadline::clear() { clockwork_->due = never; }

bool Deadline::passed() const { return clockwork_->due != never && async::coarse_now() >= clockwork_->due; }

std::uint64_t Deadline::expirations() const { return clockwork_->expirations; }

}  // namespace oncegate::net
