#include "cli/demo/upstream.hpp"

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/signal_set.hpp>

#include "async/task_set.hpp"
#include "base/clock.hpp"
#include "cli/demo/payments.hpp"
#include "cli/exit_code.hpp"
#include "codec/http1/server_connection.hpp"
#include "config/addresses.hpp"
#include "net/listener.hpp"

namespace oncegate::cli {

namespace {

class DemoServer final : public codec::RequestHandler {
 public:
    Task<void> serve(std::unique_ptr<net::Stream> stream) {
        codec::http1::ServerConnection connection(std::move(stream), *this);
        co_await connection.serve();
        co_await connection.close();
    }

    /// Returns the demo server's limits. Its keep-alive timeout is longer than the proxy's default idle timeout, so
    /// that the proxy does not reuse a connection just as the demo server closes it.
    codec::ServerLimits limits() const override { return {64U << 10, timeout, timeout, timeout}; }

    Task<void> handle(codec::ServerStream& stream) override {
        std::string body;
        for (bool last = false; !last;) {
            auto part = co_await stream.read(timeout, 1);
            if (part && body.size() + part->data.size() > 64U << 20)
                part = codec::malformed("The body is too large.", 413);
            if (!part) co_return co_await reject(stream, part.error());
            body += part->data;
            last = part->last;
        }
        auto response =
            payments_.handle(stream.request(), body, std::chrono::system_clock::to_time_t(base::SystemClock::now()));
        Timer delay(co_await asio::this_coro::executor, response.delay);
        if (response.delay.count() > 0) co_await delay.async_wait(as_result);
        stream.start_response(std::move(response.head), response.body.size());
        const codec::BodyPart response_body{response.body, true};
        co_await stream.write(response_body, timeout);
    }

    Task<void> reject(codec::ServerStream& stream, codec::StreamError error) override {
        stream.close_after_response();
        stream.start_response(http::response_head(error.status), 0);
        return stream.write({{}, true}, timeout);
    }

 private:
    static constexpr codec::Timeout timeout{75'000};
    DemoPayments payments_;
};

}  // namespace

int run_demo_upstream(const std::string& bind, std::ostream& out) {
    const auto address = config::parse_bind(bind);
    if (!address) {
        out << "invalid address '" << bind << "': expected ADDRESS:PORT\n";
        return exit_bad_input;
    }
    if (const auto error = net::probe_bind(*address)) {
        out << "cannot listen on " << bind << ": " << error.message() << '\n';
        return exit_runtime_error;
    }
    asio::io_context context(1);
    asio::signal_set signals(context, SIGINT, SIGTERM);
    net::Listener listener(context.get_executor(), *address);
    out << "demo upstream listening on " << bind.substr(0, bind.rfind(':')) << ':' << listener.port() << '\n'
        << std::flush;

    DemoServer server;
    bool stopping = false;
    async::TaskSet tasks(context.get_executor(), [&](const std::exception_ptr&) {
        if (!stopping) out << "a connection failed\n";
    });
    tasks.spawn(
        listener.run([&](std::unique_ptr<net::Stream> stream) { tasks.spawn(server.serve(std::move(stream))); }));
    signals.async_wait([&](const error_code&, int) {
        stopping = true;
        listener.close();
        tasks.cancel_all();
    });
    context.run();
    return exit_ok;
}

}  // namespace oncegate::cli
