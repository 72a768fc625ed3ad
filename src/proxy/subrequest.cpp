#include "proxy/subrequest.hpp"

#include <boost/asio/post.hpp>

#include "codec/http1/body_reader.hpp"
#include "codec/http1/head_reader.hpp"
#include "codec/http1/message_writer.hpp"
#include "http/framing.hpp"
#include "proxy/upstream_response.hpp"

namespace oncegate::proxy {

namespace {

constexpr std::size_t subrequest_head_limit = 64U << 10;

using Side = Result<SideAnswer, SideFault>;

using Clock = std::chrono::steady_clock;

std::chrono::milliseconds left_until(Clock::time_point end) {
    return std::max(std::chrono::duration_cast<std::chrono::milliseconds>(end - Clock::now()),
                    std::chrono::milliseconds(0));
}

SideFault fault_of(const codec::NoHead& why) {
    return why.kind == codec::NoHead::Kind::timed_out ? SideFault::timed_out : SideFault::broken;
}

SideFault fault_of(const codec::BodyFault& why) {
    return why.kind == codec::BodyFault::Kind::timed_out ? SideFault::timed_out : SideFault::broken;
}

Task<codec::HeadOr<http::ResponseHead>> final_head(net::BufferedStream& connection) {
    for (;;) {
        auto head = co_await codec::read_response_head(connection, subrequest_head_limit);
        if (head.has_error() || head->status >= 200) co_return head;
        const bool switched = head->status == 101;  // never asked for
        if (switched || connection.stream().overdue()) {
            codec::NoHead why;
            why.kind = switched ? codec::NoHead::Kind::malformed : codec::NoHead::Kind::timed_out;
            why.started = true;
            co_return why;
        }
        co_await asio::post(connection.stream().executor(), use_task);  // others get their turn
    }
}

/// Whether the question went out whole. An answer may come all the same, but the server still waits for the rest.
enum class Asked : std::uint8_t { in_part, whole };

Task<Side> read_answer(upstream::PooledConnection upstream, Asked asked, http::ResponseHead head,
                       std::size_t body_bytes, Clock::time_point end) {
    const auto framing = http::response_framing("GET", head);
    if (framing.has_error()) co_return SideFault::broken;
    SideAnswer answer{std::move(head), {}};
    codec::BodyReader body(upstream.connection(), *framing, std::chrono::milliseconds(0));
    for (;;) {
        body.wait_at_most(left_until(end));
        const auto piece = co_await body.next();
        if (piece.has_error()) co_return fault_of(piece.error());
        if (piece->empty()) break;
        if (answer.body.size() + piece->size() > body_bytes) co_return SideFault::too_large;
        answer.body.append(*piece);
    }
    if (asked == Asked::whole && connection_stays(answer.head, *framing)) {
        std::move(upstream).give_back(kept_for(answer.head.fields));
    }
    co_return std::move(answer);
}

}  // namespace

std::string_view text_of(SideFault fault) {
    switch (fault) {
        case SideFault::unreachable: return "no connection";
        case SideFault::broken: return "the answer broke off or was malformed";
        case SideFault::timed_out: return "no answer in time";
        case SideFault::too_large: return "the answer was too large";
    }
    std::abort();
}

http::RequestHead question_of(const RequestContext& request, std::string target) {
    auto head = request.upstream_head(http::Upgrade::drop, RequestContext::Sender::proxy);
    head.method = "GET";
    head.target = std::move(target);
    head.fields.remove_if([](const http::FieldView& field) {
        const auto starts_with = [&](std::string_view prefix) {
            return base::iequals(field.name.substr(0, prefix.size()), prefix);
        };
        const bool of_the_method = starts_with("X-HTTP-Method") || base::iequals(field.name, "X-Method-Override");
        return starts_with("Content-") || starts_with("If-") || of_the_method || base::iequals(field.name, "Range") ||
               base::iequals(field.name, "Prefer");
    });
    if (request.route.policy && request.route.policy->record.accept_encoding == core::AcceptEncoding::identity) {
        head.fields.set("Accept-Encoding", "identity");
    }
    return head;
}

Task<Side> side_request(upstream::Pool& pool, http::RequestHead head, SideLimits limits, telemetry::Timings& waits,
                        std::string_view content) {
    const telemetry::ScopedTimer watch(waits, content.empty() ? "GET" : "POST");
    http::Framing framing;
    if (!content.empty()) framing = http::Framing{http::Framing::Kind::length, content.size()};
    for (;;) {
        auto taken = pool.try_take();
        if (!taken) {
            auto made = co_await pool.take();
            if (made.has_error()) co_return SideFault::unreachable;
            taken.emplace(std::move(*made));
        }
        const auto addressed = addressed_to(head, taken->server());
        waits.current().server = &taken->server();
        auto& stream = taken->stream();
        codec::BodyWriter writer(stream, framing, codec::request_head_bytes(addressed, framing));
        stream.deadline(limits.write_idle);
        const auto written = co_await writer.write_last(content);
        const auto end = Clock::now() + limits.answer;
        stream.deadline(limits.answer);
        auto received = co_await final_head(taken->connection());
        note_answer(received, waits.current());
        if (received.has_value()) {
            taken->answered();
            const auto asked = written.error ? Asked::in_part : Asked::whole;
            co_return co_await read_answer(std::move(*taken), asked, std::move(*received), limits.body_bytes, end);
        }
        // A kept connection may just have reached the end of its idle time at the server. What is asked here changes
        // nothing, so it may be asked again (RFC 9112 §9.3.1); the next connection is another one.
        const bool closed = received.error().kind == codec::NoHead::Kind::closed;
        if (taken->reused() && (written.error || closed)) continue;
        taken->failed();
        co_return fault_of(received.error());
    }
}

}  // namespace oncegate::proxy
