// `oncegate demo-upstream`: a mock payments API that counts executions to make duplicate requests visible. It runs on
// one thread.

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/signal_set.hpp>
#include <boost/json.hpp>
#include <chrono>
#include <cstdint>
#include <deque>
#include <iostream>
#include <map>
#include <optional>
#include <string_view>
#include <utility>

#include "async/task_set.hpp"
#include "base/text/ascii.hpp"
#include "cli/commands.hpp"
#include "codec/http1/server_connection.hpp"
#include "config/addresses.hpp"
#include "http/form/form.hpp"
#include "http/message.hpp"
#include "http/target.hpp"
#include "net/listener.hpp"
#include "proxy/downstream.hpp"

namespace oncegate::cli {

namespace {

struct DemoResponse {
    http::ResponseHead head;
    std::string body;
    std::chrono::milliseconds delay{0};  ///< Time to wait before responding.
};

namespace json = boost::json;

constexpr std::size_t max_history = 10'000;
constexpr std::size_t max_list = 20;
constexpr std::int64_t max_delay_ms = 60'000;
constexpr std::string_view payments_path = "/v1/payments";

DemoResponse demo_response(int status, std::string_view content_type, std::string body) {
    return {http::response_head(status, {{"Content-Type", content_type}}), std::move(body)};
}

DemoResponse demo_response(int status, const json::value& body) {
    return demo_response(status, "application/json", json::serialize(body) + "\n");
}

DemoResponse demo_error(int status, std::string_view message) {
    const json::object error{{"type", "demo_error"}, {"message", message}};
    return demo_response(status, json::object{{"error", error}});
}

/// Returns the value of `name` in a query or URL-encoded body. The demo's parameters need no percent-decoding.
std::optional<std::string_view> parameter(std::string_view pairs, std::string_view name) {
    if (pairs.starts_with('?')) pairs.remove_prefix(1);
    http::UrlencodedReader reader(pairs);
    for (http::UrlencodedPair pair; reader.next(pair);) {
        if (pair.name == name) return pair.value;
    }
    return std::nullopt;
}

/// Parses the body of a payment request, which is a JSON object or a URL-encoded form. If the body is invalid, the
/// returned object lacks the required members, so the caller's validation rejects it.
json::object parse_order(const http::RequestHead& head, std::string_view body) {
    if (base::to_lower(head.fields.find("Content-Type").value_or("")).starts_with("application/json")) {
        boost::system::error_code error;
        auto parsed = json::parse(body, error);
        return parsed.is_object() ? std::move(parsed.get_object()) : json::object();
    }
    json::object order;
    if (const auto amount = base::parse_integer<std::int64_t>(parameter(body, "amount").value_or("")))
        order["amount"] = *amount;
    if (const auto currency = parameter(body, "currency")) order["currency"] = *currency;
    return order;
}

/// An in-memory mock of a payments service. It keeps only the most recent payments and idempotency keys, but its totals
/// include the discarded ones. Not thread-safe.
class DemoPayments {
 public:
    /// Handles one complete request.
    ///   POST /v1/payments            creates a payment from JSON or a form: 201, Location, two Set-Cookie lines
    ///   GET  /v1/payments[/{id}]     lists recent payments, or returns one
    ///   POST /v1/slow?ms=N           counts an execution and responds after N milliseconds (at most one minute)
    ///   POST /v1/fail?status=NNN     counts an execution and responds with that 4xx or 5xx status
    ///   POST /v1/echo                counts an execution and echoes the request body
    ///   GET  /count                  returns the number of executions, in total and per key
    ///   GET  /healthz
    DemoResponse handle(const http::RequestHead& head, std::string_view body) {
        const auto [path, query] = http::split_target(head.target);
        if (head.method == "GET" || head.method == "HEAD") return get(path);
        if (head.method == "POST") return post(head, path, query, body);
        return demo_error(404, "no such operation");
    }

 private:
    DemoResponse get(std::string_view path) const {
        if (path == "/healthz") return demo_response(200, json::object{{"status", "ok"}});
        if (path == "/count") return counts();
        if (path == payments_path) return list_payments();
        if (!path.starts_with("/v1/payments/")) return demo_error(404, "no such resource");
        const json::value id(path.substr(payments_path.size() + 1));
        const auto found = std::ranges::find_if(payments_, [&](const auto& payment) { return payment.at("id") == id; });
        return found == payments_.end() ? demo_error(404, "no such payment") : demo_response(200, *found);
    }

    DemoResponse post(const http::RequestHead& head, std::string_view path, std::string_view query,
                      std::string_view body) {
        if (path == payments_path) return create_payment(head, body);
        if (path == "/v1/slow") {
            const auto ms = base::parse_integer<std::int64_t>(parameter(query, "ms").value_or("1000")).value_or(1000);
            auto out = demo_response(200, json::object{{"execution", execute(head)}, {"waited_ms", ms}});
            out.delay = std::chrono::milliseconds(std::clamp<std::int64_t>(ms, 0, max_delay_ms));
            return out;
        }
        if (path == "/v1/fail") {
            const auto status =
                base::parse_integer<std::int64_t>(parameter(query, "status").value_or("500")).value_or(0);
            if (status < 400 || status > 599) return demo_error(400, "status must be from 400 to 599");
            return demo_error(static_cast<int>(status),
                              fmt::format("simulated failure in execution {}", execute(head)));
        }
        if (path == "/v1/echo") {
            execute(head);
            return demo_response(200, "application/octet-stream", std::string(body));
        }
        return demo_error(404, "no such operation");
    }

    DemoResponse create_payment(const http::RequestHead& head, std::string_view body) {
        auto order = parse_order(head, body);
        const auto amount = order["amount"].is_int64() ? order["amount"].get_int64() : 0;
        if (amount <= 0 || !order["currency"].is_string())
            return demo_error(400, "a payment requires a positive amount and a currency");

        const auto execution = execute(head);
        const auto id = fmt::format("pay_{}", ++created_);
        json::object payment{{"id", id}, {"amount", amount}, {"currency", order["currency"]}, {"execution", execution}};
        auto out = demo_response(201, payment);
        out.head.fields.add("Location", fmt::format("{}/{}", payments_path, id));
        // The demo sends two Set-Cookie headers to show that the proxy keeps them separate when it replays the
        // response.
        out.head.fields.add("Set-Cookie", fmt::format("last_payment={}; Path=/; HttpOnly", id));
        out.head.fields.add("Set-Cookie", fmt::format("execution={}; Path=/", execution));
        payments_.push_back(std::move(payment));
        if (payments_.size() > max_history) payments_.pop_front();
        return out;
    }

    DemoResponse list_payments() const {
        json::array latest;
        for (auto payment = payments_.rbegin(); payment != payments_.rend() && latest.size() < max_list; ++payment)
            latest.emplace_back(*payment).get_object().erase("execution");
        return demo_response(200, json::object{{"count", created_}, {"latest", std::move(latest)}});
    }

    DemoResponse counts() const {
        json::object by_key;
        for (const auto& [key, count] : executions_by_key_) by_key[key] = count;
        return demo_response(200, json::object{{"executions", executions_}, {"by_key", std::move(by_key)}});
    }

    /// Counts the request as one execution for `GET /count`, and returns the new total number of executions.
    std::uint64_t execute(const http::RequestHead& head) {
        if (const auto key = head.fields.find("Idempotency-Key")) {
            const auto [entry, is_new] = executions_by_key_.try_emplace(std::string(*key), 0);
            ++entry->second;
            if (is_new) keys_in_order_.emplace_back(*key);
            if (keys_in_order_.size() > max_history) {
                executions_by_key_.erase(keys_in_order_.front());
                keys_in_order_.pop_front();
            }
        }
        return ++executions_;
    }

    std::uint64_t executions_ = 0;
    std::uint64_t created_ = 0;
    std::deque<boost::json::object> payments_;
    std::map<std::string, std::uint64_t, std::less<>> executions_by_key_;
    std::deque<std::string> keys_in_order_;
};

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
        auto response = payments_.handle(stream.request(), body);
        response.head.fields.add("Date", proxy::http_date_now());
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

int run_demo_upstream(const std::string& bind) {
    const auto address = config::parse_bind(bind);
    if (!address) {
        std::cout << "invalid address '" << bind << "': expected ADDRESS:PORT\n";
        return exit_bad_input;
    }
    if (const auto error = net::probe_bind(*address)) {
        std::cout << "cannot listen on " << bind << ": " << error.message() << '\n';
        return exit_runtime_error;
    }
    asio::io_context context(1);
    asio::signal_set signals(context, SIGINT, SIGTERM);
    net::Listener listener(context.get_executor(), *address);
    std::cout << "demo upstream listening on " << bind.substr(0, bind.rfind(':')) << ':' << listener.port() << '\n'
              << std::flush;

    DemoServer server;
    bool stopping = false;
    async::TaskSet tasks(context.get_executor(), [&](const std::exception_ptr&) {
        if (!stopping) std::cout << "a connection failed\n";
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
