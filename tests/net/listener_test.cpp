#include "net/listener.hpp"

#include <sys/resource.h>
#include <unistd.h>

#include <boost/asio/co_spawn.hpp>
#include <vector>

#include "async/task.hpp"
#include "support/catch.hpp"
#include "support/net/raw_socket.hpp"
#include "support/run.hpp"

namespace listener_test {

using namespace oncegate;
namespace asio = boost::asio;
using base::BindAddress;
using net::Listener;
using test::RawSocket;

namespace {

/// Runs a listener on the test's event loop and collects the accepted streams.
struct RunningListener {
    RunningListener(asio::io_context& loop, const base::BindAddress& address)
        : io(loop), listener(io.get_executor(), address) {
        auto on_accept = [this](std::unique_ptr<net::Stream> stream) { streams.push_back(std::move(stream)); };
        asio::co_spawn(io, listener.run(on_accept), [this](const std::exception_ptr& error) {
            exception = error;
            finished = true;
        });
    }
    void wait_for(std::size_t count) {
        test::run_until(io, [&] { return streams.size() >= count; });
    }

    asio::io_context& io;
    Listener listener;
    std::vector<std::unique_ptr<net::Stream>> streams;
    std::exception_ptr exception;
    bool finished = false;
};

/// Lowers RLIMIT_NOFILE for the lifetime of the object, so that no file descriptor can be opened.
class DescriptorExhaustion {
 public:
    DescriptorExhaustion() {
        warm_up_sanitizer();
        ::getrlimit(RLIMIT_NOFILE, &original_);
        const int first_free = ::dup(0);
        ::close(first_free);
        rlimit limit = original_;
        limit.rlim_cur = static_cast<rlim_t>(first_free);
        ::setrlimit(RLIMIT_NOFILE, &limit);
    }
    ~DescriptorExhaustion() { ::setrlimit(RLIMIT_NOFILE, &original_); }

 private:
    /// UBSan opens a pipe the first time it checks a dynamic type, and reports a false error if that fails. This
    /// function uses the relevant types while descriptors are still available.
    static void warm_up_sanitizer() {
        asio::io_context io;
        RunningListener server(io, {"127.0.0.1", 0});
        const RawSocket client = RawSocket::connect(server.listener.port());
        server.wait_for(1);
        Timer timer(io, std::chrono::milliseconds(1));
        bool expired = false;
        timer.async_wait([&](auto) { expired = true; });
        test::run_until(io, [&] { return expired; });
        io.poll();
    }

    rlimit original_{};
};

}  // namespace

TEST_CASE("a listener accepts until it is closed") {
    asio::io_context io;
    RunningListener server(io, {"127.0.0.1", 0});
    REQUIRE(server.listener.port() != 0);
    const RawSocket first = RawSocket::connect(server.listener.port());
    const RawSocket second = RawSocket::connect(server.listener.port());
    server.wait_for(2);
    CHECK(server.streams[0]->peer_address() == "127.0.0.1");

    server.listener.close();
    test::run_until(io, [&] { return server.finished; });
    CHECK_FALSE(server.exception);
}

TEST_CASE("a listener can be closed before its first connection") {
    asio::io_context io;
    RunningListener server(io, {"127.0.0.1", 0});
    io.poll();
    server.listener.close();
    test::run_until(io, [&] { return server.finished; });
    CHECK_FALSE(server.exception);
}

TEST_CASE("two listeners can share a port") {
    asio::io_context io;
    const Listener first(io.get_executor(), {"127.0.0.1", 0});
    const Listener second(io.get_executor(), {"127.0.0.1", first.port()});
    CHECK(second.port() == first.port());
}

TEST_CASE("a wildcard listener accepts IPv4 clients and reports their IPv4 address") {
    asio::io_context io;
    const std::string host = GENERATE("", "0.0.0.0");
    RunningListener server(io, {host, 0});
    const RawSocket client = RawSocket::connect(server.listener.port());
    server.wait_for(1);
    CHECK(server.streams[0]->peer_address() == "127.0.0.1");
}

TEST_CASE("probe_bind detects a port that another listener is using") {
    asio::io_context io;
    const Listener other(io.get_executor(), {"127.0.0.1", 0});
    CHECK(net::probe_bind({"127.0.0.1", other.port()}) == asio::error::address_in_use);
    CHECK_FALSE(net::probe_bind({"127.0.0.1", 0}));
}

TEST_CASE("binding a non-local address throws") {
    asio::io_context io;
    CHECK_THROWS_AS(Listener(io.get_executor(), {"192.0.2.1", 0}), boost::system::system_error);
}

TEST_CASE("a listener pauses when file descriptors are exhausted and resumes afterwards") {
    asio::io_context io;
    RunningListener server(io, {"127.0.0.1", 0});
    const RawSocket client = RawSocket::connect(server.listener.port());
    bool is_paused = false;
    {
        const DescriptorExhaustion exhaustion;
        for (int i = 0; i < 20; ++i) io.poll();
        is_paused = server.streams.empty() && !server.finished;
    }
    CHECK(is_paused);
    server.wait_for(1);
    CHECK_FALSE(server.finished);
}

TEST_CASE("a paused listener can be closed") {
    asio::io_context io;
    RunningListener server(io, {"127.0.0.1", 0});
    const RawSocket client = RawSocket::connect(server.listener.port());
    {
        const DescriptorExhaustion exhaustion;
        for (int i = 0; i < 20; ++i) io.poll();
        server.listener.close();
    }
    test::run_until(io, [&] { return server.finished; });
    CHECK(server.streams.empty());
}

}  // namespace listener_test
