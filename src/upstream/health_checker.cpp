#include "upstream/health_checker.hpp"

#include <algorithm>
#include <boost/asio/this_coro.hpp>
#include <random>
#include <utility>

#include "async/task_set.hpp"
#include "async/with_timeout.hpp"
#include "codec/http1/body_reader.hpp"
#include "codec/http1/head_reader.hpp"
#include "codec/http1/message_writer.hpp"
#include "upstream/connector.hpp"

namespace oncegate::upstream {

namespace {

using clock = std::chrono::steady_clock;

constexpr std::size_t head_bytes_max = 64U << 10;
constexpr std::size_t body_bytes_max = 64U << 10;  // what is read of a body: the rest tells nothing more
constexpr int interims_max = 16;

/// What one check came to: empty when the server is well, else why it is not.
using Complaint = std::string;

std::string request_bytes(const base::Endpoint& server, const std::string& path) {
    http::RequestHead head;
    head.method = "GET";
    head.target = path;
    head.fields = {{"Host", server.authority}, {"User-Agent", "oncegate"}, {"Accept", "*/*"}, {"Connection", "close"}};
    return codec::request_head_bytes(head, http::Framing());
}

Complaint why(const codec::NoHead& none) {
    switch (none.kind) {
        case codec::NoHead::Kind::closed: return "the connection was closed without a response";
        case codec::NoHead::Kind::broken: return "the response broke off";
        case codec::NoHead::Kind::timed_out: return "no answer in time";
        case codec::NoHead::Kind::malformed: return "the response is malformed";
    }
    std::abort();
}

Task<Complaint> read_body(net::BufferedStream& connection, http::Framing framing, std::chrono::milliseconds limit) {
    codec::BodyReader body(connection, framing, limit);
    std::size_t bytes = 0;
    while (!body.finished() && bytes < body_bytes_max) {
        const auto piece = co_await body.next();
        if (piece.has_error()) co_return "the response's body broke off or its framing is malformed";
        bytes += piece->size();
    }
    co_return Complaint();
}

Task<Complaint> read_answer(net::BufferedStream& connection, std::chrono::milliseconds limit) {
    for (int interims = 0; interims < interims_max; ++interims) {
        const auto head = co_await codec::read_response_head(connection, head_bytes_max);
        if (head.has_error()) co_return why(head.error());
        if (head->status < 200) continue;
        if (head->status >= 400) co_return std::string("status ").append(std::to_string(head->status));
        const auto framing = http::response_framing("GET", *head);
        if (framing.has_error()) co_return "the response's framing is malformed";
        co_return co_await read_body(connection, *framing, limit);
    }
    co_return "only interim responses";
}

Task<Complaint> ask(Connector& connector, const base::Endpoint& server, const std::string& path,
                    std::chrono::milliseconds limit) {
    auto stream = co_await connector.connect(server, limit);
    if (stream.has_error()) co_return stream.error().text();
    net::BufferedStream connection(std::move(*stream));
    connection.stream().deadline(limit);
    codec::BodyWriter request(connection.stream(), http::Framing(), request_bytes(server, path));
    const auto sent = co_await request.finish();
    Complaint complaint = "the request could not be sent";
    if (!sent.error) complaint = co_await read_answer(connection, limit);
    connection.stream().close();
    co_return complaint;
}

/// Counts in a row, and says what they come to.
class Streak {
 public:
    Streak(const HealthCheckOptions& options, std::size_t server) : options_(options), server_(server) {}

    void note(const Complaint& complaint) {
        const bool well = complaint.empty();
        in_a_row_ = well == well_ ? in_a_row_ + 1 : 1;
        well_ = well;
        if (well && in_a_row_ >= options_.healthy_after) {
            options_.health->judge(server_, Health::Verdict::up, "health checks succeed");
        } else if (!well && in_a_row_ >= options_.unhealthy_after) {
            options_.health->judge(server_, Health::Verdict::down, complaint);
        }
    }

 private:
    const HealthCheckOptions& options_;
    std::size_t server_;
    bool well_ = true;
    unsigned in_a_row_ = 0;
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
        const auto complaint = co_await async::with_timeout(limit, ask(connector, server, options.path, limit));
        const auto cancellation = co_await asio::this_coro::cancellation_state;
        if (cancellation.cancelled() != asio::cancellation_type::none) co_return;  // it says nothing about the server
        streak.note(complaint.value_or("no answer in time"));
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
