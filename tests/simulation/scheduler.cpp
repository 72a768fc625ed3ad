#include "simulation/scheduler.hpp"

#include <sys/timerfd.h>

#include <algorithm>
#include <map>
#include <random>

#include "base/clock.hpp"

namespace oncegate::simulation {

namespace {

/// The time since the Unix epoch, and since boot, at the start of a run.
constexpr std::chrono::seconds start_time{1'800'000'000};

Time current_time{};
std::multimap<Time, std::function<void()>> scheduled;
/// The generators are separate, so that an additional random number in the production code does not change the faults.
std::mt19937_64 world_random, production_random;

std::int64_t random_in_range(std::int64_t low, std::int64_t high) {
    return low + static_cast<std::int64_t>(world_random() % static_cast<std::uint64_t>(high - low + 1));
}

}  // namespace

Time now() { return current_time; }

std::int64_t store_time_ms() { return (start_time + now()) / std::chrono::milliseconds(1); }

void after(Time delay, std::function<void()> action) { scheduled.emplace(now() + delay, std::move(action)); }

void advance(Time limit) {
    if (scheduled.empty() || limit < scheduled.begin()->first) {
        current_time = std::max(current_time, limit);
        return;
    }
    const auto next = scheduled.extract(scheduled.begin());
    current_time = next.key();
    next.mapped()();
}

void seed_random(std::uint64_t seed) {
    world_random.seed(seed);
    production_random.seed(~seed);
}

int random_between(int low, int high) { return static_cast<int>(random_in_range(low, high)); }

Time random_between(Time low, Time high) { return Time(random_in_range(low.count(), high.count())); }

// The linker substitutes the following functions for those of the system libraries (--wrap, see simulation.cmake).

int create_random_bytes(unsigned char* bytes, int size) __asm__("__wrap_RAND_bytes");
int create_random_bytes(unsigned char* bytes, int size) {
    std::generate_n(bytes, size, [] { return static_cast<unsigned char>(production_random()); });
    return 1;
}

unsigned read_random_device(std::random_device*) __asm__("__wrap__ZNSt13random_device9_M_getvalEv");
unsigned read_random_device(std::random_device*) { return static_cast<unsigned>(production_random()); }

/// Asio registers two descriptors: its timer, and an edge-triggered one that only interrupts a blocking wait.
int register_descriptor(int, int, int, epoll_event* event) __asm__("__wrap_epoll_ctl");
int register_descriptor(int, int, int, epoll_event* event) {
    if ((event->events & EPOLLET) == 0) EventLoop::current->timer_event = *event;
    return 0;
}

/// Asio uses an absolute time only for a timer that is already due.
int set_timer(int, int flags, const itimerspec* timer, itimerspec*) __asm__("__wrap_timerfd_settime");
int set_timer(int, int flags, const itimerspec* timer, itimerspec*) {
    const Time delay = std::chrono::seconds(timer->it_value.tv_sec) + Time(timer->it_value.tv_nsec / 1000);
    EventLoop::current->next_timer = (flags & TFD_TIMER_ABSTIME) != 0 ? now() : now() + delay;
    return 0;
}

int poll_events(int, epoll_event* events, int, int) __asm__("__wrap_epoll_wait");
int poll_events(int, epoll_event* events, int, int) {
    if (now() < EventLoop::current->next_timer) return 0;
    events[0] = EventLoop::current->timer_event;
    return 1;
}

}  // namespace oncegate::simulation

// These definitions replace base/clock.cpp.
namespace oncegate::base {

SteadyClock::time_point SteadyClock::now() noexcept { return time_point(simulation::start_time + simulation::now()); }

SteadyClock::time_point SteadyClock::coarse_now() noexcept {
    constexpr std::chrono::milliseconds kernel_tick{4};
    return now() - simulation::now() % kernel_tick;
}

std::chrono::system_clock::time_point SystemClock::now() noexcept {
    const auto* loop = simulation::EventLoop::current;
    const auto error = loop != nullptr ? loop->wall_clock_error : simulation::Time();
    return std::chrono::system_clock::time_point(simulation::start_time + simulation::now() + error);
}

}  // namespace oncegate::base
