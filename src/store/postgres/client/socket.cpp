#include "store/postgres/client/socket.hpp"

#include <openssl/ssl.h>
#include <unistd.h>

#include <boost/asio/posix/basic_stream_descriptor.hpp>
#include <utility>

#include "base/clock.hpp"

namespace oncegate::store {

bool has_decrypted_input(PGconn* connection) {
    const auto* tls = static_cast<const SSL*>(PQsslStruct(connection, "OpenSSL"));
    return tls != nullptr && SSL_pending(tls) > 0;
}

/// State shared with pending handlers, which may run after the PgSocket is destroyed.
struct PgSocket::State {
    explicit State(const Executor& executor) : descriptor(executor), timer(executor) {}

    void close() {
        error_code ignored;
        descriptor.close(ignored);
        timer.cancel();
    }

    asio::posix::basic_stream_descriptor<Executor> descriptor;
    Timer timer;
    std::uint64_t finished_waits = 0;  ///< Keeps a late handler from interrupting a later wait.
};

PgSocket::PgSocket(const Executor& executor) : state_(std::make_shared<State>(executor)) {}

PgSocket::~PgSocket() {
    if (state_) state_->close();
}

PgSocket::PgSocket(PgSocket&&) noexcept = default;

PgSocket& PgSocket::operator=(PgSocket&& other) noexcept {
    std::swap(state_, other.state_);
    return *this;
}

bool PgSocket::watch(int socket) {
    state_->close();
    const int copy = socket < 0 ? -1 : ::dup(socket);
    if (copy < 0) return false;
    error_code error;
    state_->descriptor.assign(copy, error);
    if (!error) return true;
    ::close(copy);
    return false;
}

Task<bool> PgSocket::wait(PgWait event, std::chrono::steady_clock::time_point deadline) {
    using Wait = asio::posix::descriptor_base;
    if (base::SteadyClock::now() >= deadline) co_return false;
    const auto state = state_;
    const auto interrupt = [state, number = state->finished_waits](error_code error) {
        if (error != asio::error::operation_aborted && number == state->finished_waits) state->descriptor.cancel(error);
    };
    state->timer.expires_at(deadline);
    state->timer.async_wait(interrupt);
    if (event == PgWait::read_or_write) state->descriptor.async_wait(Wait::wait_write, interrupt);
    auto [error] =
        co_await state->descriptor.async_wait(event == PgWait::write ? Wait::wait_write : Wait::wait_read, as_result);
    // After any other error, libpq reports the cause.
    const bool is_ready = error != asio::error::operation_aborted || base::SteadyClock::now() < deadline;
    ++state->finished_waits;
    state->timer.cancel();
    if (event == PgWait::read_or_write) state->descriptor.cancel(error);
    co_return is_ready;
}

}  // namespace oncegate::store
