#include "upstream/health_checker.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/this_coro.hpp>
#include <random>
#include <utility>

#include "async/task_set.hpp"
#include "async/with_timeout.hpp"
#include "codec/fetch.hpp"
#include "codec/http1/client_connection.hpp"
#include "codec/http2/client_connection.hpp"
#include "upstream/connector.hpp"

namespace oncegate::upstream {

namespace {

using clock = std::chrono::steady_clock;

using CheckResult = Result<void, Error>;

Task<CheckResult> check_once(Connector& connector, const base::Endpoint& server, const HealthCheckOptions& options,
                             std::chrono::milliseconds timeout) {
    auto stream = co_await connector.connect(server, timeout, options.protocol);
    if (!stream) co_return Error{stream.error().text()};
    net::BufferedStream connection(std::move(*stream));
    http::RequestHead head{"GET", options.path, http::HttpVersion::http11, {}};
    head.fields = {{"Host", server.authority}, {"User-Agent", "oncegate"}, {"Accept", "*/*"}, {"Connection", "close"}};
    const codec::FetchLimits limits{timeout, timeout, 64U << 10};
    const bool is_http2 = options.protocol == base::Protocol::http2 || connection.stream().negotiated_http2();
    std::unique_ptr<codec::ClientStream> request;
    if (is_http2) {
        const codec::http2::StreamRules rules;
        const auto opened =
            co_await codec::http2::ClientConnection::open(std::move(connection), rules, timeout, timeout);
        if (opened) request = opened->open_stream();
        if (!request) co_return Error{"the HTTP/2 handshake failed"};
    } else {
        request = codec::http1::open_request(connection);
    }
    const auto response = co_await codec::fetch(*request, head, "", limits);
    if (!is_http2) connection.stream().close();  // NOLINT(bugprone-use-after-move): only HTTP/2 takes the connection
    if (!response) co_return Error{std::string(codec::describe_response_error(response.error().kind))};
    if (response->head.status >= 400) co_return Error{fmt::format("status {}", response->head.status)};
    co_return CheckResult();
}

/// Counts consecutive successes or failures and updates the server's status when a threshold is reached.
class CheckHistory {
 public:
    CheckHistory(const HealthCheckOptions& options, std::size_t server) : options_(options), server_(server) {}

    void record(const CheckResult& result) {
        const bool healthy = result.has_value();
        consecutive_ = healthy == healthy_ ? consecutive_ + 1 : 1;
        healthy_ = healthy;
        if (healthy && consecutive_ >= options_.healthy_after) {
            options_.health->set_status(server_, Health::Status::up, "health checks passed");
        } else if (!healthy && consecutive_ >= options_.unhealthy_after) {
            options_.health->set_status(server_, Health::Status::down, result.error().message);
        }
    }

 private:
    const HealthCheckOptions& options_;
    std::size_t server_;
    bool healthy_ = true;
    unsigned consecutive_ = 0;
};

/// Returns a random delay, so that the checks of different servers do not all run at the same time.
std::chrono::milliseconds initial_delay(std::chrono::milliseconds interval) {
    std::random_device seed;
    return std::chrono::milliseconds(
        std::uniform_int_distribution<std::chrono::milliseconds::rep>(0, interval.count() / 8)(seed));
}

Task<void> check_server(const HealthCheckOptions& options, Connector& connector, std::size_t index) {
    const base::Endpoint& server = options.servers[index];
    const std::chrono::milliseconds timeout = std::min(options.timeout, options.interval);
    Timer timer(co_await asio::this_coro::executor, initial_delay(options.interval));
    CheckHistory history(options, index);
    for (;;) {
        co_await timer.async_wait(as_result);
        timer.expires_after(options.interval);
        const auto result = co_await async::with_timeout(timeout, check_once(connector, server, options, timeout));
        const auto cancellation = co_await asio::this_coro::cancellation_state;
        // A cancelled check must not count as a failure.
        if (cancellation.cancelled() != asio::cancellation_type::none) co_return;
        history.record(result.value_or(Error{"the response timed out"}));
    }
}

}  // namespace

Task<void> check_health(HealthCheckOptions options) {
    const auto executor = co_await asio::this_coro::executor;
    ConnectorOptions connector_options;
    connector_options.tls = options.tls;
    connector_options.tls_server_name = options.tls_server_name;
    connector_options.lookup = options.lookup;
    Connector connector(executor, std::move(connector_options));

    std::exception_ptr check_error;
    async::TaskSet checks(executor, [&](const std::exception_ptr& error) { check_error = error; });
    for (std::size_t server = 0; server < options.servers.size(); ++server)
        checks.spawn(check_server(options, connector, server));
    // The checks reference local variables, so they must finish before this coroutine does.
    std::exception_ptr cancelled;
    try {
        co_await checks.wait_empty();
    } catch (...) {
        cancelled = std::current_exception();
    }
    co_await asio::this_coro::throw_if_cancelled(false);
    co_await asio::this_coro::reset_cancellation_state(asio::disable_cancellation());
    checks.cancel_all();
    co_await checks.wait_empty();
    if (cancelled) std::rethrow_exception(cancelled);
    if (check_error) std::rethrow_exception(check_error);
}

}  // namespace oncegate::upstream
