#include "proxy/passage.hpp"

#include <algorithm>
#include <array>

#include "http/routing/rewrite.hpp"
#include "proxy/response_pump.hpp"
#include "proxy/tunnel.hpp"
#include "proxy/upstream_response.hpp"

namespace oncegate::proxy {

using codec::NoHead;
using core::problem_of;
using core::ProblemKind;

namespace {

/// Up to here a request is written before its answer is looked for.
constexpr std::uint64_t sent_at_once_max = 64U << 10;

/// How often somebody looks whether the client still waits for its answer.
constexpr std::chrono::milliseconds look_every{500};

ProblemKind kind_of(NoHead::Kind why) {
    return why == NoHead::Kind::timed_out ? ProblemKind::upstream_timeout : ProblemKind::upstream_failed;
}

/// Why the request will never be whole, and that not by the upstream's fault; nothing else. Its beginning may have
/// reached the upstream: the usual explanation, that nothing was done, would be untrue.
std::optional<core::Problem> incomplete(Uploaded uploaded) {
    switch (uploaded) {
        case Uploaded::too_large:
            return problem_of(ProblemKind::body_too_large, "The request body is larger than this server accepts.");
        case Uploaded::client_broke:
            return problem_of(ProblemKind::bad_request, "The request body broke off or its framing is malformed.");
        case Uploaded::client_late:
            return problem_of(ProblemKind::bad_request, "The request body did not arrive in time.", 408);
        case Uploaded::whole:
        case Uploaded::upstream_closed:
        case Uploaded::stopped: break;
    }
    return std::nullopt;
}

}  // namespace

bool has_content(http::Framing framing) {
    return framing.kind == http::Framing::Kind::chunked ||
           (framing.kind == http::Framing::Kind::length && framing.bytes > 0);
}

Task<bool> await_content(RequestContext& request) {
    if (request.client.awaits_continue()) co_await request.client.invite_body();
    const auto framing = request.client.request_framing();
    if (!has_content(framing)) co_return true;
    const bool small = framing.kind == http::Framing::Kind::length && framing.bytes <= sent_at_once_max;
    const auto fault = co_await request.client.body().arrival(small ? framing.bytes : 1);
    if (!fault) co_return true;
    request.client.close_after();
    auto problem = incomplete(ended_by(*fault));
    co_await request.refuse(std::move(*problem), telemetry::Outcome::rejected);
    co_return false;
}

Task<Uploaded> Passage::join() {
    if (!upload_) co_return sent_;
    co_return co_await upload_->stop_and_join();
}

/// Whether all of the request lies in the client's buffer, or is a head alone, and fits into what the system buffers.
bool Passage::is_at_hand(http::Framing framing) {
    if (!has_content(framing)) return true;
    return framing.kind == http::Framing::Kind::length && framing.bytes <= sent_at_once_max &&
           request_.client.connection().buffered().size() >= framing.bytes;
}

Task<codec::HeadOr<http::ResponseHead>> Passage::ask(const http::RequestHead& head) {
    auto& waits = request_.report.upstream;
    const telemetry::ScopedTimer watch(waits, telemetry::ScopedTimer::Begun::already);
    waits.present().server = &upstream_.server();
    const auto framing = request_.client.request_framing();
    const auto first_look = std::min(request_.upstream().timeouts.response, look_every);
    auto bytes = codec::request_head_bytes(head, framing);
    if (is_at_hand(framing)) {
        std::string_view rest;
        if (has_content(framing)) {
            const auto content = co_await request_.client.body().next();  // it need not wait
            if (content.has_value()) rest = *content;
            request_.client.count_in(rest.size());
        }
        const std::array<asio::const_buffer, 2> pieces{asio::buffer(bytes), asio::buffer(rest)};
        upstream_.stream().deadline(request_.server().timeouts.write_idle);
        const auto written = co_await upstream_.stream().write(pieces);
        if (written.error) sent_ = Uploaded::upstream_closed;  // the answer may be there in spite of it
        upstream_.stream().deadline(first_look);
    } else {
        upload_.emplace(request_, upstream_.connection());
        upload_->start(std::move(bytes), framing, first_look);
    }
    auto answer = co_await await_head();
    note_answer(answer, waits.present());
    co_return answer;
}

Task<codec::HeadOr<http::ResponseHead>> Passage::await_head() {
    // `timeouts.response` in short pieces, each the stream's deadline: no timer beside it, and no read of the client's
    // that would have to be ended when the answer comes.
    for (auto left = request_.upstream().timeouts.response;; left -= look_every) {
        auto answer = co_await read_final_head(request_.client, upstream_.connection());
        const bool late = answer.has_error() && answer.error().kind == NoHead::Kind::timed_out;
        const bool sending = upload_ && !upload_->awaits_answer();
        if (!late || sending || left <= look_every) co_return answer;
        abandoned_ = request_.client.has_left();
        if (abandoned_) co_return NoHead();
        upstream_.stream().deadline(std::min(left - look_every, look_every));
    }
}

Task<Passage::End> Passage::run(Repeat repeat) {
    const auto head = addressed_to(request_.upstream_head(upgrade_), upstream_.server());
    const auto response = co_await ask(head);
    if (abandoned_) {
        co_await join();
        request_.client.abort();
        co_return End::over;  // and with it the upstream's connection
    }
    if (response.has_error()) co_return co_await without_head(response.error(), repeat);
    const bool switches = response->status == 101;
    const bool as_asked = upgrade_ == http::Upgrade::keep && http::is_valid_upgrade_response(head, *response);
    const auto framing = http::response_framing(head.method, *response);
    if (framing.has_error() || (switches && !as_asked)) {
        NoHead why{NoHead::Kind::malformed, true, {}};
        if (framing.has_error()) why.fault = framing.error();
        co_return co_await without_head(why, Repeat::forbidden);
    }
    upstream_.answered();
    request_.note_upstream_answer();
    request_.report.outcome = telemetry::Outcome::passthrough;
    if (switches) {
        co_await switch_protocols(*response);
    } else {
        co_await pass_down(*response, *framing);
    }
    co_return End::over;
}

Task<void> Passage::pass_down(const http::ResponseHead& received, http::Framing framing) {
    if (upload_) upload_->answered();
    close_if_unread();
    codec::BodyReader body(upstream_.connection(), framing, request_.server().timeouts.body_idle);
    auto down = down_of(request_, received, framing, upstream_.server().authority);
    const auto pending = pending_on(upstream_.connection());
    const bool whole = co_await stream_down(request_, body, std::move(down), received.fields, pending);
    auto uploaded = sent_;
    if (upload_) uploaded = co_await upload_->stop_and_join();
    if (whole && uploaded == Uploaded::whole && connection_stays(received, framing)) {
        std::move(upstream_).give_back(kept_for(received.fields));
    }
}

Task<void> Passage::switch_protocols(const http::ResponseHead& received) {
    auto head = http::for_client(received, {}, http::Upgrade::keep);
    request_.edit(head);
    co_await request_.client.switch_protocols(head);
    if (request_.client.gone()) co_return;
    Tunnel tunnel(request_.client, upstream_.connection(), request_.upstream().timeouts.idle);
    co_await tunnel.run();
}

/// When the answer comes first, the rest of the request may never be read.
void Passage::close_if_unread() {
    if (upload_ && (!upload_->done() || !request_.client.body().finished())) request_.client.close_after();
}

Task<Passage::End> Passage::without_head(const NoHead& why, Repeat repeat) {
    const auto uploaded = co_await join();
    close_if_unread();
    if (auto problem = incomplete(uploaded)) {
        co_await request_.refuse(std::move(*problem), telemetry::Outcome::rejected);
        co_return End::over;
    }
    note_no_answer(request_, upstream_, why);
    const bool begun = why.kind == NoHead::Kind::malformed || request_.client.interim_sent();
    if (repeat == Repeat::allowed && !begun) co_return End::no_answer;
    co_await request_.refuse(problem_of(kind_of(why.kind)), outcome_of(kind_of(why.kind)));
    co_return End::over;
}

}  // namespace oncegate::proxy
