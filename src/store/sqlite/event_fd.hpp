#pragma once
// Wakes an io_context from another thread through an eventfd. Unlike posting to an executor, notify() is safe after the
// io_context has been destroyed, because each side owns its own descriptor.

#include <sys/eventfd.h>
#include <unistd.h>

#include <cerrno>
#include <cstdint>
#include <system_error>

namespace oncegate::store {

class EventFd {
 public:
    /// Creates the eventfd. Throws std::system_error on failure, for example at the file descriptor limit.
    EventFd() : descriptor_(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) {
        if (descriptor_ < 0) throw std::system_error(errno, std::generic_category(), "eventfd");
    }
    ~EventFd() { ::close(descriptor_); }
    EventFd(const EventFd&) = delete;
    EventFd& operator=(const EventFd&) = delete;

    /// Makes the descriptor readable. Thread-safe.
    void notify() noexcept {
        const std::uint64_t one = 1;
        [[maybe_unused]] const auto written = ::write(descriptor_, &one, sizeof one);
    }

    /// Clears any pending notification.
    void reset() noexcept {
        std::uint64_t count = 0;
        [[maybe_unused]] const auto read = ::read(descriptor_, &count, sizeof count);
    }

    /// Returns a duplicate of the descriptor. The caller must close it.
    int duplicate() const {
        const int copy = ::dup(descriptor_);
        if (copy < 0) throw std::system_error(errno, std::generic_category(), "dup");
        return copy;
    }

 private:
    int descriptor_;
};

}  // namespace oncegate::store
