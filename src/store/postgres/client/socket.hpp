#pragma once
// Waits for readiness on a socket that libpq owns. Asio uses a duplicate descriptor, because libpq may close the
// original and reuse its number at any time.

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

    /// Replaces the watched socket. Returns false if `socket` is invalid or cannot be duplicated.
    bool watch(int socket);

    /// Returns true when the socket is ready, or false at `deadline`. Only one wait may be active at a time.
    Task<bool> wait(PgWait event, std::chrono::steady_clock::time_point deadline);

 private:
    struct State;
    std::shared_ptr<State> state_;
};

}  // namespace oncegate::store
