#include "store/postgres/client/socket.hpp"

#include <unistd.h>

#include <boost/asio/posix/stream_descriptor.hpp>
#include <utility>

#include "base/clock.hpp"

namespace oncegate::store {

/// State shared with pending wait handlers, which may run after the PgSocket is destroyed. Each watched descriptor gets
/// a new State, so that a late handler cannot mark a newer descriptor as ready.
struct PgSocket::State {
    explicit State(const Executor& executor) : descriptor(executor), wake(executor) {}

    asio::posix::stream_descriptor descriptor;
    Timer wake;
    bool read_armed = false;
    bool write_armed = false;
    bool readable = false;
    bool writable = false;
};

PgSocket::PgSocket(const Executor& executor) : state_(std::make_shared<State>(executor)) {}

PgSocket::~PgSocket() {
    boost::system::error_code ignored;
    if (state_) state_->descriptor.close(ignored);
}

PgSocket::PgSocket(PgSocket&&) noexcept = default;

PgSocket& PgSocket::operator=(PgSocket&& other) noexcept {
    std::swap(state_, other.state_);
    return *this;
}

bool PgSocket::watch(int socket) {
    const auto executor = state_->wake.get_executor();
    boost::system::error_code error;
    state_->descriptor.close(error);
    state_ = std::make_shared<State>(executor);
    const int copy = socket < 0 ? -1 : ::dup(socket);
    if (copy < 0) return false;
    state_->descriptor.assign(copy, error);
    if (!error) return true;
    ::close(copy);
    return false;
}

Task<bool> PgSocket::wait(PgWait event, std::chrono::steady_clock::time_point deadline) {
    const auto state = state_;
    const bool read = event != PgWait::write;
    const bool write = event != PgWait::read;
    if (read && !state->read_armed) {
        state->read_armed = true;
        state->readable = false;
        state->descriptor.async_wait(asio::posix::stream_descriptor::wait_read,
                                     [state](const boost::system::error_code&) {
                                         state->read_armed = false;
                                         state->readable = true;  // On error, libpq reports the cause.
                                         state->wake.cancel();
                                     });
    }
    if (write && !state->write_armed) {
        state->write_armed = true;
        state->writable = false;
        state->descriptor.async_wait(asio::posix::stream_descriptor::wait_write,
                                     [state](const boost::system::error_code&) {
                                         state->write_armed = false;
                                         state->writable = true;
                                         state->wake.cancel();
                                     });
    }
    const auto ready = [&] { return (read && state->readable) || (write && state->writable); };
    while (!ready() && base::SteadyClock::now() < deadline) {
        state->wake.expires_at(deadline);
        co_await state->wake.async_wait(as_result);
    }
    const bool was_ready = ready();
    state->readable = false;
    state->writable = false;
    co_return was_ready;
}

}  // namespace oncegate::store
