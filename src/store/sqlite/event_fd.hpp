#pragma once
// Tells an io_context's thread that another thread has finished something, through an eventfd. Unlike a post to the
// executor, notify() is harmless when the io_context is already gone: only the descriptor is touched, and both sides
// own one.

#include <sys/eventfd.h>
#include <unistd.h>

#include <cerrno>
#include <cstdint>
#include <system_error>

namespace oncegate::store {

class EventFd {
 public:
    /// Throws std::system_error when the process has no descriptor left.
    EventFd() : descriptor_(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) {
        if (descriptor_ < 0) throw std::system_error(errno, std::generic_category(), "eventfd");
    }
    ~EventFd() { ::close(descriptor_); }
    EventFd(const EventFd&) = delete;
    EventFd& operator=(const EventFd&) = delete;

    /// Any thread.
    void notify() noexcept {
        const std::uint64_t one = 1;
        [[maybe_unused]] const auto written = ::write(descriptor_, &one, sizeof one);
    }

    /// Clears any pending notification.
    void reset() noexcept {
        std::uint64_t count = 0;
        [[maybe_unused]] const auto read = ::read(descriptor_, &count, sizeof count);
    }

    /// A second descriptor of the same eventfd, which the caller owns.
    int duplicate() const {
        const int copy = ::dup(descriptor_);
        if (copy < 0) throw std::system_error(errno, std::generic_category(), "dup");
        return copy;
    }

 private:
    int descriptor_;
};

}  // namespace oncegate::store
