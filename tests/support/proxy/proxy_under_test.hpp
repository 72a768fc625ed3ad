#pragma once
// One worker of the proxy on a thread of its own, with the store in memory and whatever upstream the test scripts: real
// sockets on both sides, faults and clock of the store in the test's hand.

#include <boost/asio/io_context.hpp>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <thread>

#include "async/task.hpp"
#include "config/config.hpp"
#include "net/listener.hpp"
#include "server/connection.hpp"
#include "store/cache/response_cache.hpp"
#include "support/net/raw_socket.hpp"
#include "support/store/memory_backend.hpp"

namespace oncegate::test {

class ProxyUnderTest {
 public:
    using Adjust = std::function<void(config::Config&)>;
    using WrapStream = std::function<std::unique_ptr<net::Stream>(std::unique_ptr<net::Stream>)>;

    /// Routes: "pay" (POST /pay, enforced, scope [route], key syntax any) and "rest" (everything, plain), both to
    /// 127.0.0.1:`upstream`; nothing is remembered unless store.cache has a size. `adjust` may change the configuration
    /// before it is used. `wrap` may replace each accepted stream.
    explicit ProxyUnderTest(std::uint16_t upstream, const Adjust& adjust = {}, WrapStream wrap = {});
    ~ProxyUnderTest();
    ProxyUnderTest(const ProxyUnderTest&) = delete;
    ProxyUnderTest& operator=(const ProxyUnderTest&) = delete;

    MemoryDatabase& store() { return store_; }
    test::RawSocket connect() const { return test::RawSocket::connect(port_); }
    const config::Config& config() const { return generation_->config(); }
    std::string metrics() const { return metrics_->text(); }
    const proxy::ProcessContext& process() const { return *shared_; }

    /// Cancels all connection tasks, as the end of a drain does. It does not wait for them.
    void cancel_tasks();

    /// Sends `request` on a connection of its own and reads one answer.
    test::RawSocket::Message ask(std::string_view request) const;

    /// Waits until the metrics hold this line.
    void wait_for_metric(std::string_view line) const;

    /// Records the answer of an attempt as its upstream does, in the transaction of its own work.
    void commit_as_upstream(std::string_view token, int status, std::string body);
    /// Records how far an attempt has come, as its upstream does.
    void note_checkpoint(std::string_view token, std::string name);

 private:
    Task<void> serve(std::unique_ptr<net::Stream> stream);

    WrapStream wrap_;
    idempotency::SharedState idempotency_;
    std::unique_ptr<telemetry::Metrics> metrics_;
    std::unique_ptr<telemetry::AccessLog> access_log_;
    std::unique_ptr<telemetry::Logger> log_;
    core::LogIdCodec log_ids_{"test"};
    std::unique_ptr<proxy::ProcessContext> shared_;
    std::shared_ptr<const proxy::ConfigSnapshot> generation_;
    MemoryDatabase store_;
    std::unique_ptr<store::ResponseCache> cache_;
    boost::asio::io_context io_{1};
    std::unique_ptr<server::Worker> worker_;
    std::unique_ptr<net::Listener> listener_;
    std::unique_ptr<async::TaskSet> services_;
    std::uint16_t port_ = 0;
    std::thread thread_;
};

/// A POST of `body` to /pay with this key, on a connection that stays open.
std::string pay(std::string_view key, std::string_view body = "{}");

/// The status of a response head.
int status_of(std::string_view head);

/// True when a head line is exactly `line`.
bool has_line(std::string_view head, std::string_view line);

}  // namespace oncegate::test
