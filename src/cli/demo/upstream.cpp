#include "cli/demo/upstream.hpp"

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/signal_set.hpp>
#include <boost/system/system_error.hpp>
#include <chrono>
#include <csignal>
#include <exception>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "async/task_set.hpp"
#include "base/text/ascii.hpp"
#include "cli/demo/payments.hpp"
#include "codec/http1/body_reader.hpp"
#include "codec/http1/head_reader.hpp"
#include "codec/http1/message_writer.hpp"
#include "core/policy/problem.hpp"
#include "http/framing.hpp"
#include "net/listener.hpp"

namespace oncegate::cli {

using std::chrono::milliseconds;

namespace {

constexpr std::size_t head_limit = 64 * 1024;
constexpr std::size_t body_limit = 64 * 1024 * 1024;
constexpr milliseconds idle_limit{75'000};
constexpr milliseconds message_limit{30'000};

std::int64_t unix_now() {
    using namespace std::chrono;
    return duration_cast<seconds>(system_clock::now().time_since_epoch()).count();
}

/// A whole request, or how the connection ends without one: with `refusal` as last answer, or silently (status 0).
struct Received {
    http::RequestHead head;
    std::string body;
    int refusal = 0;
    bool complete = false;
};

Task<bool> answer_expectation(net::BufferedStream& connection, const http::RequestHead& head) {
    const auto expect = head.fields.find("Expect");
    if (!expect || !base::iequals(*expect, "100-continue")) co_return true;
    static constexpr std::string_view go_on = "HTTP/1.1 100 Continue\r\n\r\n";
    const asio::const_buffer piece(go_on.data(), go_on.size());
    const auto sent = co_await connection.stream().write(std::span(&piece, 1));
    co_return !sent.error;
}

Task<Received> receive(net::BufferedStream& connection) {
    Received out;
    connection.stream().deadline(idle_limit);
    auto head = co_await codec::read_request_head(connection, head_limit, message_limit);
    if (!head) {
        if (head.error().kind == codec::NoHead::Kind::malformed) out.refusal = head.error().fault.status;
        co_return out;
    }
    out.head = std::move(*head);
    const auto framing = http::request_framing(out.head);
    if (!framing) {
        out.refusal = framing.error().status;
        co_return out;
    }
    const bool going_on = co_await answer_expectation(connection, out.head);
    if (!going_on) co_return out;

    codec::BodyReader body(connection, *framing, message_limit);
    for (;;) {
        const auto piece = co_await body.next();
        if (!piece) co_return out;
        if (piece->empty()) break;
        if (out.body.size() + piece->size() > body_limit) {
            out.refusal = 413;
            co_return out;
        }
        out.body += *piece;
    }
    out.complete = true;
    co_return out;
}

Task<bool> send(net::BufferedStream& connection, const http::RequestHead& request, const DemoResponse& reply,
                codec::Persistence persistence) {
    const http::Framing framing{http::Framing::Kind::length, reply.body.size()};
    auto head = codec::response_head_bytes(reply.head, framing, request.version, persistence);
    const std::string_view body = request.method == "HEAD" ? std::string_view() : std::string_view(reply.body);
    connection.stream().deadline(message_limit);
    codec::BodyWriter writer(connection.stream(), framing, std::move(head));
    const auto sent = co_await writer.write(body);
    co_return !sent.error;
}

DemoResponse refusal(int status) {
    DemoResponse out;
    out.head.status = status;
    out.head.reason = http::reason_phrase(status);
    return out;
}

/// One connection, request after request.
Task<void> serve(DemoPayments& payments, std::unique_ptr<net::Stream> stream) {
    net::BufferedStream connection(std::move(stream));
    for (bool open = true; open;) {
        const Received request = co_await receive(connection);
        DemoResponse reply;
        if (request.complete) {
            reply = payments.handle(request.head, request.body, unix_now());
        } else if (request.refusal != 0) {
            reply = refusal(request.refusal);
        } else {
            break;
        }
        if (reply.delay.count() > 0) {
            connection.stream().no_deadline();
            Timer timer(connection.stream().executor(), reply.delay);
            co_await timer.async_wait(as_result);
        }
        const bool reusable = request.complete && http::keeps_alive(request.head.version, request.head.fields);
        const auto persistence = reusable ? codec::Persistence::keep_alive : codec::Persistence::close;
        const bool sent = co_await send(connection, request.head, reply, persistence);
        open = sent && reusable;
    }
    connection.stream().close();
}

Task<void> serve_until_signalled(net::Listener& listener, async::TaskSet& tasks, DemoPayments& payments) {
    asio::signal_set signals(co_await asio::this_coro::executor, SIGINT, SIGTERM);
    tasks.spawn(
        listener.run([&](std::unique_ptr<net::Stream> stream) { tasks.spawn(serve(payments, std::move(stream))); }));
    co_await signals.async_wait(as_result);
    listener.close();
    tasks.cancel_all();
    co_await tasks.wait_empty();
}

void report_escape(std::ostream& out, const std::exception_ptr& escaped) {
    try {
        std::rethrow_exception(escaped);
    } catch (const boost::system::system_error& error) {
        // What a cancelled task ends with; anything else is worth a line.
        if (error.code() != asio::error::operation_aborted) out << "connection ended: " << error.what() << '\n';
    } catch (const std::exception& error) {
        out << "connection ended: " << error.what() << '\n';
    }
}

}  // namespace

int run_demo_upstream(const std::string& bind, std::ostream& out) {
    const auto address = net::parse_bind(bind);
    if (!address) {
        out << "cannot read the address '" << bind << "': ADDRESS:PORT is expected\n";
        return 1;
    }
    if (const auto taken = net::probe_bind(*address)) {
        out << "cannot listen on " << bind << ": " << taken.message() << '\n';
        return 2;
    }
    asio::io_context context(1);
    net::Listener listener(context.get_executor(), *address);
    out << "demo upstream on " << bind.substr(0, bind.rfind(':')) << ':' << listener.port() << '\n' << std::flush;

    DemoPayments payments;
    async::TaskSet tasks(context.get_executor(),
                         [&](const std::exception_ptr& escaped) { report_escape(out, escaped); });
    asio::co_spawn(context, serve_until_signalled(listener, tasks, payments), [&](const std::exception_ptr& escaped) {
        if (escaped) report_escape(out, escaped);
    });
    context.run();
    return 0;
}

}  // namespace oncegate::cli
