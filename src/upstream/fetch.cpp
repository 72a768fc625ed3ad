#include "upstream/fetch.hpp"

#include <fmt/format.h>

#include "upstream/restart_wait.hpp"

namespace oncegate::upstream {

Task<Result<codec::BufferedResponse, FetchError>> fetch(Pool& pool, http::RequestHead head, std::string_view body,
                                                        codec::FetchLimits limits, const base::Endpoint** server,
                                                        std::chrono::milliseconds restart_wait, Balancing balancing) {
    using Kind = codec::StreamError::Kind;
    const bool has_host = head.fields.contains("Host");
    const auto purpose = purpose_of(head, false, false);
    RestartWait restart(restart_wait);
    for (int retries = 2;;) {
        auto connection = co_await pool.acquire(Reuse::any, purpose, nullptr, balancing);
        if (!connection) {
            const bool retry = co_await restart.back_off_after(pool, connection.error());
            if (retry) continue;
            co_return FetchError{std::nullopt, connection.error().text};
        }
        const auto& peer = connection->peer_name();
        if (server != nullptr) *server = &connection->server();
        if (!has_host) head.fields.set("Host", connection->server().authority);

        auto& stream = connection->request_for(head);
        auto response = co_await codec::fetch(stream, head, body, limits);
        if (response) {
            connection->report_success();
            if (response->too_large)
                co_return FetchError{Kind::malformed, fmt::format("{}: the response is too large", peer)};
            std::move(*connection).finish();
            co_return std::move(*response);
        }
        const auto kind = response.error().kind;
        if (kind == Kind::closed) {
            // Each of these retries uses up an idle connection, so they need no limit.
            if (!connection->is_http2() && connection->reused()) continue;
            // A server that stops also closes the new connections that it has not read from.
            if ((connection->is_http2() || restart_wait.count() > 0) && retries-- > 0) continue;
        }
        connection->report_failure();
        co_return FetchError{kind, fmt::format("{}: {}", peer, codec::describe_response_error(kind, stream))};
    }
}

}  // namespace oncegate::upstream
