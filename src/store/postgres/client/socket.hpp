#pragma once
// Waits for a socket that libpq owns. Asio gets a duplicate of the descriptor: libpq may close its own and reuse the
// number at any time, and Asio must not see that happen.

#include <chrono>
#include <memory>

#include "async/task.hpp"

namespace oncegate::store {

enum class PgWait : std::uint8_t { read, write, read_or_write };

class PgSocket {
 public:
    explicit PgSocket(const Executor& executor);
    ~PgSocket();
    PgSocket(PgSocket&&) noexcept;
    PgSocket& operator=(PgSocket&&) noexcept;

    /// Watches another socket from now on. False when the process has no descriptor left or the socket is not there.
    bool watch(int socket);

    /// True when the socket is ready, false when `deadline` passed. One wait at a time.
    Task<bool> wait(PgWait what, std::chrono::steady_clock::time_point deadline);

 private:
    struct State;
    std::shared_ptr<State> state_;
};

}  // namespace oncegate::store
