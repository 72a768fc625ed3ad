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
#include "upstream/connector.hpp"

namespace oncegate::upstream {

namespace {

using clock = std::chrono::steady_clock;

using CheckResult = Result<void, Error>;

Task<CheckResult> check_once(Connector& connector, const base::Endpoint& server, const std::string& path,
                             std::chrono::milliseconds limit) {
    auto stream = co_await connector.connect(server, limit);
    if (!stream) co_return Error{stream.error().text()};
    net::BufferedStream connection(std::move(*stream));
    http::RequestHead head{"GET", path, http::HttpVersion::http11, {}};
    head.fields = {{"Host", server.authority}, {"User-Agent", "oncegate"}, {"Accept", "*/*"}, {"Connection", "close"}};
    const codec::FetchLimits limits{limit, limit, 64U << 10};
    const auto request = codec::http1::open_request(connection);
    const auto response = co_await codec::fetch(*request, head, "", limits);
    connection.stream().close();
    if (!response) co_return Error{std::string(codec::describe_response_error(response.error().kind))};
    if (response->head.status >= 400) co_return Error{fmt::format("status {}", response->head.status)};
    co_return CheckResult();
}

/// Counts in a row, and says what they come to.
class Streak {
 public:
    Streak(const HealthCheckOptions& options, std::size_t server) : options_(options), server_(server) {}

    void note(const CheckResult& result) {
        const bool healthy = result.has_value();
        consecutive_ = healthy == healthy_ ? consecutive_ + 1 : 1;
        healthy_ = healthy;
        if (healthy && consecutive_ >= options_.healthy_after) {
            options_.health->set_status(server_, Health::Status::up, "health checks succeed");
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

/// Not all servers of all upstreams at the same moment.
std::chrono::milliseconds first_pause(std::chrono::milliseconds interval) {
    std::random_device seed;
    return std::chrono::milliseconds(
        std::uniform_int_distribution<std::chrono::milliseconds::rep>(0, interval.count() / 8)(seed));
}

Task<void> check_server(const HealthCheckOptions& options, Connector& connector, std::size_t index) {
    const base::Endpoint& server = options.servers[index];
    const std::chrono::milliseconds limit = std::min(options.limit, options.interval);
    Timer timer(co_await asio::this_coro::executor, first_pause(options.interval));
    Streak streak(options, index);
    for (;;) {
        co_await timer.async_wait(as_result);
        timer.expires_after(options.interval);
        const auto result = co_await async::with_timeout(limit, check_once(connector, server, options.path, limit));
        const auto cancellation = co_await asio::this_coro::cancellation_state;
        if (cancellation.cancelled() != asio::cancellation_type::none) co_return;  // it says nothing about the server
        streak.note(result.value_or(Error{"the response timed out"}));
    }
}

}  // namespace

Task<void> check_health(HealthCheckOptions options) {
    const auto executor = co_await asio::this_coro::executor;
    ConnectorOptions to;
    to.tls = options.tls;
    to.tls_server_name = options.tls_server_name;
    to.look_up = options.look_up;
    Connector connector(executor, std::move(to));

    std::exception_ptr escaped;
    async::TaskSet checks(executor, [&](const std::exception_ptr& fault) { escaped = fault; });
    for (std::size_t server = 0; server < options.servers.size(); ++server)
        checks.spawn(check_server(options, connector, server));
    // The checks use what lives in this frame: they end first.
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
    if (escaped) std::rethrow_exception(escaped);
}

}  // namespace oncegate::upstream
