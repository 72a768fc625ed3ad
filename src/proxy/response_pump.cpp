#include "proxy/response_pump.hpp"

#include <utility>

#include "http/routing/rewrite.hpp"
#include "proxy/date.hpp"
#include "proxy/upstream_response.hpp"

namespace oncegate::proxy {

namespace {

core::ProblemKind kind_of(const codec::BodyFault& fault) {
    const bool late = fault.kind == codec::BodyFault::Kind::timed_out;
    return late ? core::ProblemKind::upstream_timeout : core::ProblemKind::upstream_failed;
}

}  // namespace

Down down_of(const RequestContext& request, const http::ResponseHead& received, http::Framing framing,
             std::string_view server) {
    const auto upgrade = request.route.upgrade ? http::Upgrade::keep : http::Upgrade::drop;
    // A 204 announces nothing, whoever asked (RFC 9110 §8.6).
    const bool announces = received.status == 304 || (request.head().method == "HEAD" && received.status != 204);
    Down down{http::for_client(received, http_date_now(), upgrade),
              announces ? declared_framing(received.fields) : framing, server};
    request.edit(down.head);
    return down;
}

Pending pending_on(const net::BufferedStream& connection) {
    return connection.buffered().empty() ? Pending::nothing : Pending::something;
}

Task<bool> stream_down(RequestContext& request, codec::BodyReader& body, Down down, const http::Fields& received,
                       Pending pending) {
    bool begun = pending == Pending::nothing && !body.finished();
    if (begun) {
        request.client.begin(std::move(down.head), down.framing);
        co_await request.client.flush();
    }
    for (;;) {
        const auto piece = co_await body.next();
        if (piece.has_error()) {
            const auto kind = kind_of(piece.error());
            note_cut_off(request, down.server, piece.error().kind);
            request.report.outcome = outcome_of(kind);  // whatever status has gone out
            if (begun) request.client.abort();
            if (!begun) co_await refuse(request, kind);
            co_return false;
        }
        if (!std::exchange(begun, true)) request.client.begin(std::move(down.head), down.framing);
        // The reader knows when a piece is the last: it travels with the end of the body in one write.
        if (body.finished()) {
            http::Fields trailers;
            if (!body.trailers().empty()) trailers = http::forwarded_trailers(body.trailers(), received);
            co_await request.client.write_last(*piece, trailers);
            co_return true;
        }
        co_await request.client.write(*piece);
        if (request.client.gone()) co_return false;
    }
}

}  // namespace oncegate::proxy
