#include "upstream/health_checker.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/this_coro.hpp>
#include <set>
#include <utility>

#include "async/child_task.hpp"
#include "async/with_timeout.hpp"
#include "base/clock.hpp"
#include "base/random_delay.hpp"
#include "base/text/ascii.hpp"
#include "codec/fetch.hpp"
#include "codec/http1/client_connection.hpp"
#include "codec/http2/client_connection.hpp"
#include "upstream/connector.hpp"

namespace oncegate::upstream {

namespace {

using CheckResult = Result<void, Error>;

constexpr std::chrono::seconds max_lookup_time{30};

/// Sends one check. `status` receives the status of the response, and is unchanged if there is none.
Task<CheckResult> check_once(Connector& connector, Peer& peer, const HealthCheckOptions& options,
                             std::chrono::milliseconds timeout, int& status) {
    const base::Endpoint& server = options.servers[peer.server()];
    // The attempt ends before the whole check does, so that the error can name the step, such as the DNS lookup.
    const auto connect_timeout = timeout - timeout / 10;
    auto stream = co_await connector.connect(server, connect_timeout, options.protocol, peer.address());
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
    const auto response = co_await codec::fetch(*request, head, "", limits, &status);
    if (!is_http2) connection.stream().close();  // NOLINT(bugprone-use-after-move): only HTTP/2 takes the connection
    if (request->is_http_server()) peer.record_response();
    if (!response) {
        // An HTTP server that is still starting often exceeds the short timeout of a check.
        const auto kind = response.error().kind;
        const auto hint = kind == codec::StreamError::Kind::timeout ? "" : protocol_hint(peer);
        co_return Error{codec::describe_response_error(kind, *request).append(hint)};
    }
    if (response->head.status >= 400) co_return Error{fmt::format("status {}", response->head.status)};
    co_return CheckResult();
}

/// Counts consecutive successes or failures and updates the server's status when a threshold is reached.
class CheckHistory {
 public:
    CheckHistory(const HealthCheckOptions& options, Peer& peer) : options_(options), peer_(peer) {}

    /// `status` is 0 if no response arrived.
    void record(const CheckResult& result, int status) {
        record_reachability(status);
        const bool healthy = result.has_value();
        consecutive_ = healthy == healthy_ ? consecutive_ + 1 : 1;
        healthy_ = healthy;
        if (healthy && consecutive_ >= options_.healthy_after) {
            options_.health->set_status(peer_, Health::Status::up, "health checks passed");
        } else if (!healthy && consecutive_ >= options_.unhealthy_after) {
            options_.health->set_status(peer_, Health::Status::down, result.error().message);
        }
    }

 private:
    /// A check without a response is no evidence of an outage, because the service may only be slow or busy.
    void record_reachability(int status) {
        gateway_errors_ = status == 0 || is_from_service(status) ? 0 : gateway_errors_ + 1;
        // After a reload, the count starts again, but an outage continues.
        if (gateway_errors_ == 0) options_.health->set_reachable(peer_, true);
        if (gateway_errors_ >= options_.unhealthy_after) options_.health->set_reachable(peer_, false);
    }

    const HealthCheckOptions& options_;
    Peer& peer_;
    bool healthy_ = true;
    unsigned consecutive_ = 0;
    unsigned gateway_errors_ = 0;  ///< Consecutive checks that returned 502 or 504.
};

/// Returns the addresses that become separate peers. A name for both 127.0.0.1 and ::1 stays one peer, because it is
/// one program, which often listens on only one of them.
std::vector<std::string> peer_addresses(const net::Resolver::Addresses& resolved) {
    std::vector<std::string> addresses;
    for (const auto& address : resolved) addresses.push_back(address.to_string());
    std::ranges::sort(addresses);
    if (addresses == std::vector<std::string>{"127.0.0.1", "::1"}) addresses.clear();
    return addresses;
}

/// Runs the lookups and checks of one upstream in `services`, which must be empty before this object is destroyed.
class Checker {
 public:
    Checker(const Executor& executor, const HealthCheckOptions& options, async::Services& services)
        : executor_(executor), options_(options), services_(services) {}

    void start() {
        for (std::size_t index = 0; index < options_.servers.size(); ++index) {
            const auto& server = options_.servers[index];
            if (server.unix_path.empty() && !net::is_ip_literal(server.host) &&
                !base::iequals(server.host, "localhost"))
                follow_name(index);
        }
        check_new_peers();
    }

 private:
    void follow_name(std::size_t server) {
        const auto resolver = std::make_shared<net::Resolver>(executor_, std::chrono::milliseconds(0), options_.lookup);
        services_.every("name lookup", options_.dns_interval,
                        [this, resolver, server] { return look_up(*resolver, server); });
    }

    Task<void> look_up(net::Resolver& resolver, std::size_t server) {
        const auto resolved = co_await resolver.resolve(options_.servers[server].host, max_lookup_time);
        const auto cancellation = co_await asio::this_coro::cancellation_state;
        if (cancellation.cancelled() != asio::cancellation_type::none) co_return;
        // Without addresses, each request resolves the name and reports the error.
        options_.health->set_addresses(server, peer_addresses(resolved ? *resolved : net::Resolver::Addresses()));
        check_new_peers();
    }

    void check_new_peers() {
        if (options_.path.empty()) return;
        for (const auto& peer : options_.health->peers()) {
            if (checked_.contains(peer.get())) continue;
            const auto history = std::make_shared<CheckHistory>(options_, *peer);
            const auto check = [this, peer, history] { return check_peer(*peer, *history); };
            services_.every("health check", options_.interval, check,
                            {.first_delay = base::random_delay(options_.interval / 8)});
            checked_.insert(peer.get());
        }
    }

    Task<async::NextStep> check_peer(Peer& peer, CheckHistory& history) {
        if (peer.is_removed()) {
            checked_.erase(&peer);
            co_return async::no_more_steps;
        }
        const auto next_check = base::SteadyClock::now() + options_.interval;
        const std::chrono::milliseconds timeout = std::min(options_.timeout, options_.interval);
        int status = 0;
        const auto result =
            co_await async::with_timeout(timeout, check_once(connector_, peer, options_, timeout, status));
        const auto cancellation = co_await asio::this_coro::cancellation_state;
        // A cancelled check must not count as a failure.
        if (cancellation.cancelled() == asio::cancellation_type::none)
            history.record(result.value_or(Error{"the response timed out"}), status);
        co_return next_check - base::SteadyClock::now();
    }

    Executor executor_;
    const HealthCheckOptions& options_;
    async::Services& services_;
    Connector connector_{executor_, {options_.tls, options_.tls_server_name, options_.lookup}};
    std::set<const Peer*> checked_;
};

}  // namespace

Task<void> check_health(HealthCheckOptions options, async::Services::OnFailure on_failure) {
    const auto executor = co_await asio::this_coro::executor;
    async::Services checks(executor, std::move(on_failure));
    Checker checker(executor, options, checks);
    checker.start();
    // The checks reference local variables, so they must finish before this coroutine does.
    const auto stop_checks = [&checks] {
        checks.cancel_all();
        return checks.wait_empty();
    };
    co_await async::on_exception(checks.wait_empty(), stop_checks);
}

}  // namespace oncegate::upstream
