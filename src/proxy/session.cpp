#include "proxy/session.hpp"

#include <boost/asio/post.hpp>

#include "config/preflight.hpp"
#include "http/routing/rewrite.hpp"
#include "http/target.hpp"
#include "idempotency/discovery/key_status.hpp"
#include "idempotency/handler.hpp"
#include "net/lingering_close.hpp"
#include "net/proxy_protocol.hpp"
#include "net/tls/error.hpp"
#include "proxy/filters/cors.hpp"
#include "proxy/filters/forward_auth.hpp"
#include "proxy/filters/max_forwards.hpp"
#include "proxy/passthrough.hpp"
#include "proxy/request_log.hpp"

namespace oncegate::proxy {

using core::problem_of;
using core::ProblemKind;

namespace {

/// For how long what still comes is read off after the last answer, so that the client reads that instead of a reset
/// (R128).
constexpr net::Lingering lingering{std::chrono::seconds(5), std::chrono::seconds(30)};
/// The same where others wait for it: the places of those that are turned away are few, and a drain is to end.
constexpr net::Lingering lingering_briefly{std::chrono::seconds(2), std::chrono::seconds(2)};
constexpr std::chrono::milliseconds first_head_grace{500};
/// Telling somebody that there is no place takes one for a while, and a handshake costs more.
constexpr std::size_t refusals_max = 64;

/// Requests of one connection in a row before others get a turn: pipelined ones that are answered here never wait.
constexpr unsigned requests_in_a_row = 16;

/// Counts something of the shared state for as long as it lives.
class Counted {
 public:
    explicit Counted(std::atomic<std::size_t>& count) : count_(count), number_(count.fetch_add(1) + 1) {}
    ~Counted() { end(); }
    void end() {
        if (std::exchange(counts_, false)) count_.fetch_sub(1);
    }
    Counted(const Counted&) = delete;
    Counted& operator=(const Counted&) = delete;
    std::size_t number() const { return number_; }

 private:
    std::atomic<std::size_t>& count_;
    std::size_t number_;
    bool counts_ = true;
};

/// Counts a request of a route for as long as it is under way.
class UnderWay {
 public:
    explicit UnderWay(telemetry::Metrics::Route& route) : route_(route) { ++route_.in_flight; }
    ~UnderWay() { --route_.in_flight; }
    UnderWay(const UnderWay&) = delete;
    UnderWay& operator=(const UnderWay&) = delete;

 private:
    telemetry::Metrics::Route& route_;
};

core::Problem overloaded() {
    auto problem = problem_of(ProblemKind::overloaded);
    problem.retry_after = std::chrono::seconds(1);
    return problem;
}

/// For a request that comes when the drain has begun (R148): the client takes it elsewhere.
core::Problem shutting_down() {
    auto problem = overloaded();
    problem.detail = "This proxy is shutting down. Nothing was done; retry with the same key.";
    return problem;
}

bool enforced(const config::Route& route, std::string_view method) {
    if (!route.policy || route.policy->mode == core::Mode::off) return false;
    for (const auto& name : route.enforced_methods) {
        if (name == method) return true;
    }
    return false;
}

}  // namespace

Session::Session(Worker& worker, std::unique_ptr<net::Stream> stream, std::size_t listener)
    : worker_(worker),
      listener_(listener),
      generation_(worker.generation),
      connection_(std::move(stream)),
      counts_(&worker.shared.metrics.unmatched()) {}

bool Session::many_are_refused(const ProcessContext& shared) { return shared.refusals >= refusals_max; }

bool Session::idle() {
    const auto now = std::chrono::steady_clock::now();
    if (closing_since_) return now - *closing_since_ >= lingering_briefly.whole;
    const bool new_here = now - opened_ <= first_head_grace;
    if (entering_ != nullptr) return !new_here;
    if (!idle_ || !connection_.buffered().empty() || !connection_.stream().is_quiet()) return false;
    const bool served_before = began_ != std::chrono::steady_clock::time_point();
    return served_before || !new_here;
}

void Session::close_idle() {
    if (!idle()) return;
    auto& stream = entering_ != nullptr ? *entering_ : connection_.stream();
    stream.cancel();
}

Task<void> Session::run() {
    Counted admitted(worker_.shared.connections);
    if (admitted.number() > server().limits.connections) {
        admitted.end();  // who is turned away takes nobody's place
        co_return co_await turn_away();
    }
    ++worker_.shared.metrics.client_connections();
    const auto entered = co_await enter();
    if (entered == Entered::yes) co_await serve_requests();
    --worker_.shared.metrics.client_connections();
    if (entered == Entered::no) co_return;  // the stream may have ended with its handshake
    // A TLS stream's goodbye needs room in the socket, which a plain close would not wait for.
    if (answered_ || connection_.stream().encrypted()) {
        closing_since_ = std::chrono::steady_clock::now();
        co_await net::lingering_close(connection_, lingering);
    } else {
        connection_.stream().close();
    }
}

/// A slow handshake holds one connection for as long as a slow head may (contract: `timeouts.head`).
Task<Session::Entered> Session::enter() {
    const auto& listener = server().listeners[listener_];
    const auto limit = server().timeouts.head;
    entering_ = &connection_.stream();
    if (listener.proxy_protocol) {
        connection_.stream().deadline(limit);
        const auto fault = co_await net::read_proxy_header(connection_.stream());
        if (fault) {
            entering_ = nullptr;
            note_no_entrance(telemetry::Metrics::HandshakeStage::proxy_header, fault);
            connection_.stream().close();
            co_return Entered::no;
        }
    }
    if (const auto tls = generation_->shared().listener_tls(listener_)) {
        auto stream = co_await tls->accept(connection_.release_stream(), limit);
        entering_ = nullptr;
        if (stream.has_error()) {
            note_no_entrance(telemetry::Metrics::HandshakeStage::tls, stream.error());
            co_return Entered::no;
        }
        connection_.adopt_stream(std::move(*stream));
    }
    entering_ = nullptr;
    co_return Entered::yes;
}

void Session::note_no_entrance(telemetry::Metrics::HandshakeStage what, const error_code& why) {
    ++worker_.shared.metrics.handshake_errors[what];
    // Balancers look whether the port is open in this way, and go.
    if (why == asio::error::eof || why == asio::error::connection_reset || why == net::tls_truncated()) return;
    const std::string topic = std::string("listener ").append(server().listeners[listener_].bind);
    const bool tls = what == telemetry::Metrics::HandshakeStage::tls;
    worker_.shared.log.warn_throttled(
        topic, std::string(tls ? "no TLS handshake: " : "no PROXY header: ").append(why.message()));
}

Task<void> Session::serve_requests() {
    auto wait = server().timeouts.head;
    for (unsigned requests = 1;; ++requests) {
        if (requests % requests_in_a_row == 0) co_await asio::post(worker_.executor, use_task);
        connection_.stream().deadline(wait);
        idle_ = connection_.buffered().empty();
        auto head =
            co_await codec::read_request_head(connection_, server().limits.request_head, server().timeouts.head);
        idle_ = false;
        renew_generation();
        if (head.has_error()) {
            co_await refuse_head(head.error());
            co_return;
        }
        if (co_await serve(std::move(*head)) == codec::Persistence::close) co_return;
        if (worker_.shared.draining) {
            answered_ = true;
            co_return;
        }
        wait = server().timeouts.keep_alive;
    }
}

Task<void> Session::refuse_head(const codec::NoHead& why) {
    const bool late = why.kind == codec::NoHead::Kind::timed_out && why.started;
    if (why.kind != codec::NoHead::Kind::malformed && !late) co_return;
    auto problem = late ? problem_of(ProblemKind::bad_request, "The request head did not arrive in time.", 408)
                        : problem_of(ProblemKind::bad_request, why.fault.detail, why.fault.status);
    if (problem.status == 431) problem.kind = ProblemKind::head_too_large;
    co_await refuse_unread(std::move(problem));
}

Task<void> Session::refuse_unread(core::Problem problem) {
    began_ = std::chrono::steady_clock::now();
    const http::RequestHead none;
    Downstream client(connection_, none, http::Framing(), server(), worker_.shared.draining);
    client.close_after();
    telemetry::RequestInfo report;
    co_await client.refuse(render(problem, nullptr, client));
    counts_ = &worker_.shared.metrics.unmatched();
    write_report(report, client);
    answered_ = true;
}

Task<void> Session::turn_away() {
    const Counted refused(worker_.shared.refusals);
    const auto entered = co_await enter();
    if (entered == Entered::no) co_return;
    co_await refuse_unread(overloaded());
    co_await net::lingering_close(connection_, lingering_briefly);
}

Task<codec::Persistence> Session::serve(http::RequestHead head) {
    began_ = std::chrono::steady_clock::now();
    const auto framing = http::request_framing(head);
    counts_ = &worker_.shared.metrics.unmatched();
    telemetry::RequestInfo report;
    report.tracing = telemetry::begin_trace(head.fields, generation_->config().tracing);
    Downstream client(connection_, head, framing.has_value() ? *framing : http::Framing(), server(),
                      worker_.shared.draining);
    const Counted running(worker_.shared.requests);
    std::exception_ptr escaped;
    try {
        if (framing.has_error()) {
            client.close_after();
            co_await refuse(client,
                            problem_of(ProblemKind::bad_request, framing.error().detail, framing.error().status));
        } else if (worker_.shared.draining) {
            co_await refuse(client, shutting_down());
        } else if (running.number() > server().limits.in_flight) {
            client.close_after();
            co_await refuse(client, overloaded());
        } else {
            co_await dispatch(client, report);
        }
    } catch (...) {
        escaped = std::current_exception();
        // Cut off by the end of a drain: just these are the ones that someone will ask about.
        if (report.attempt > 0) report.outcome = telemetry::Outcome::outcome_unknown;
    }
    write_report(report, client);
    if (escaped) std::rethrow_exception(escaped);
    const auto persistence = co_await client.settle();
    answered_ = persistence == codec::Persistence::close && !client.gone();
    co_return persistence;
}

Task<void> Session::refuse(Downstream& client, core::Problem problem) {
    // Looked up for the sake of the answer alone: its form, and the origins that may read it (R100).
    const auto index = generation_->shared().routes().find(client.request());
    const config::Route* route = index.has_value() ? &generation_->config().routes[*index] : nullptr;
    if (route != nullptr) client.answer_with(cors_answer(*route, client.request()));
    co_await client.refuse(render(problem, route, client));
}

std::optional<core::Problem> Session::objection_to(Downstream& client) const {
    const auto& head = client.request();
    if (const auto expect = head.fields.combined("Expect"); expect && !base::iequals(*expect, "100-continue")) {
        return problem_of(ProblemKind::bad_request, "The only expectation that is met is 100-continue.", 417);
    }
    if (const auto meant = http::find_miscased_method(head.method, generation_->shared().routes().methods());
        !meant.empty()) {
        client.close_after();  // to `head` the answer has content, which its sender may not expect
        return problem_of(ProblemKind::bad_request,
                          std::string("Methods are case-sensitive: send ").append(meant).append("."));
    }
    if (head.method == "CONNECT") {
        client.close_after();
        return problem_of(ProblemKind::bad_request, "CONNECT is not offered.", 501);
    }
    if (http::has_via_loop(head.fields, worker_.shared.pseudonym)) {
        return problem_of(ProblemKind::bad_request, "The request runs in a circle: this proxy has forwarded it before.",
                          508);
    }
    return std::nullopt;
}

core::Problem Session::unrouted(Downstream& client, http::RouteTable::Miss why) {
    if (why == http::RouteTable::Miss::none) return problem_of(ProblemKind::no_route);
    client.close_after();
    return problem_of(ProblemKind::bad_request,
                      "The path can be read in two ways: it holds an encoded separator, a backslash or a NUL.");
}

Result<std::size_t, http::RouteTable::Miss> Session::asked_about(const http::RequestHead& head) const {
    const auto route = idempotency::route_of_question(generation_->config(), head);
    if (route) return *route;
    return http::RouteTable::Miss::none;
}

Task<void> Session::dispatch(Downstream& client, telemetry::RequestInfo& report) {
    const auto& head = client.request();
    report.client = client.address();
    if (auto objection = objection_to(client)) co_return co_await refuse(client, std::move(*objection));
    if (max_forwards_exhausted(head)) {
        report.outcome = telemetry::Outcome::passthrough;
        co_return co_await answer_as_recipient(client);
    }
    if (idempotency::asks_for_policy_page(head)) {
        report.outcome = telemetry::Outcome::passthrough;
        co_return co_await idempotency::send_policy_page(client, generation_->config());
    }
    const bool asks = idempotency::asks_for_key_status(head);
    const auto& routes = generation_->shared().routes();
    const auto preflight = config::preflight_route(routes, generation_->config(), head);
    const auto index = asks ? asked_about(head) : preflight ? *preflight : routes.find(head);
    if (index.has_error()) co_return co_await refuse(client, unrouted(client, index.error()));

    const auto& route = generation_->config().routes[*index];
    counts_ = &generation_->shared().route_counts(*index);
    report.route = route.name;
    if (worker_.shared.log.watches(route.name)) note_begin(worker_.shared, head, report);
    const UnderWay under_way(*counts_);
    if (preflight) {
        report.outcome = telemetry::Outcome::passthrough;
        co_return co_await answer_preflight(client, route);
    }
    client.answer_with(cors_answer(route, head));
    RequestContext request{worker_, *generation_, client, report, *index, route};
    const bool allowed = co_await authorize(request);
    if (!allowed) co_return;
    if (asks) {
        co_await idempotency::answer_key_status(request);
    } else if (enforced(route, head.method)) {
        idempotency::Handler exchange(request);
        co_await exchange.run();
    } else {
        report.outcome = telemetry::Outcome::passthrough;
        co_await relay(request);
    }
}

void Session::write_report(telemetry::RequestInfo& report, const Downstream& client) {
    report.method = client.request().method;
    report.path = http::split_target(client.request().target).path;
    report.status = client.status_sent();
    report.bytes_in = client.bytes_in();
    report.bytes_out = client.bytes_out();
    report.total = std::chrono::steady_clock::now() - began_;
    if (report.client.empty()) report.client = client.address();
    counts_->requests[report.outcome].observe(report.total);
    worker_.shared.access_log.write(report);
    note_end(worker_.shared, generation_->config(), client, report, began_);
    worker_.shared.recent.add(report);
}

}  // namespace oncegate::proxy
