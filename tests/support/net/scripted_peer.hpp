#pragma once
// A loopback server that runs a test-supplied script for each connection, on a separate thread.
//
//     ScriptedPeer upstream([](RawSocket& client) {
//         client.read_message();
//         client.send("HTTP/1.1 204 No Content\r\n\r\n");
//         client.reset();
//     });
//     ... use upstream.port() ...
//     upstream.finish();     // Rethrows the first exception from a script.
//
// ScriptedPeer peer({first, second}) uses one script per connection, and the last script for all further connections.

#include <atomic>
#include <exception>
#include <functional>
#include <mutex>
#include <thread>
#include <vector>

#include "support/net/raw_socket.hpp"

namespace oncegate::test {

class ScriptedPeer {
 public:
    using Script = std::function<void(RawSocket&)>;

    explicit ScriptedPeer(Script script) : ScriptedPeer(std::vector<Script>{std::move(script)}) {}
    explicit ScriptedPeer(std::vector<Script> scripts);
    /// Stops accepting and waits for the scripts. Unlike finish(), it ignores their exceptions.
    ~ScriptedPeer();
    ScriptedPeer(const ScriptedPeer&) = delete;
    ScriptedPeer& operator=(const ScriptedPeer&) = delete;

    std::uint16_t port() const { return port_; }

    /// Makes the kernel buffer much less than 1 MiB of the data that later connections send to this peer.
    void limit_buffering();

    /// Returns the number of connections accepted so far.
    int connections() const { return accepted_; }

    /// Stops accepting, waits for all scripts, and rethrows the first failure.
    void finish();

 private:
    void accept_all();
    void serve(int descriptor, const Script& script);
    void stop();

    std::vector<Script> scripts_;
    int descriptor_ = -1;
    std::uint16_t port_ = 0;
    std::atomic<int> accepted_ = 0;
    std::mutex mutex_;
    std::vector<std::thread> threads_;
    std::exception_ptr failure_;
    std::thread acceptor_;
};

/// Reserves a loopback port that refuses connections.
class RefusingPort {
 public:
    RefusingPort();
    ~RefusingPort();
    RefusingPort(const RefusingPort&) = delete;
    RefusingPort& operator=(const RefusingPort&) = delete;
    std::uint16_t port() const { return port_; }

 private:
    int descriptor_ = -1;
    std::uint16_t port_ = 0;
};

/// A loopback port on which connection attempts time out, because its listen backlog is full.
class SilentPort {
 public:
    SilentPort();
    ~SilentPort();
    SilentPort(const SilentPort&) = delete;
    SilentPort& operator=(const SilentPort&) = delete;
    std::uint16_t port() const { return port_; }

 private:
    int descriptor_ = -1;
    std::uint16_t port_ = 0;
    std::vector<int> queued_;
};

}  // namespace oncegate::test
