#include "upstream/fetch.hpp"

#include <fmt/format.h>

namespace oncegate::upstream {

Task<Result<codec::BufferedResponse, FetchError>> fetch(Pool& pool, http::RequestHead head, std::string_view body,
                                                        codec::FetchLimits limits, const base::Endpoint** server) {
    using Kind = codec::StreamError::Kind;
    const bool has_host = head.fields.contains("Host");
    const auto purpose = purpose_of(head, false, false);
    // Each retry uses up an idle HTTP/1.1 connection, but a server can reset any number of HTTP/2 streams.
    for (int stream_retries = 2;;) {
        auto connection = co_await pool.acquire(Reuse::any, purpose);
        if (!connection) co_return FetchError{std::nullopt, connection.error().text};
        const auto& peer = connection->peer_name();
        if (server != nullptr) *server = &connection->server();
        if (!has_host) head.fields.set("Host", connection->server().authority);

        auto& stream = connection->request();
        auto response = co_await codec::fetch(stream, head, body, limits);
        if (response) {
            connection->report_success();
            if (response->too_large)
                co_return FetchError{Kind::malformed, fmt::format("{}: the response is too large", peer)};
            std::move(*connection).finish();
            co_return std::move(*response);
        }
        const auto kind = response.error().kind;
        if (kind == Kind::closed && (connection->is_http2() ? stream_retries-- > 0 : connection->reused())) continue;
        connection->report_failure();
        co_return FetchError{kind, fmt::format("{}: {}", peer, codec::describe_response_error(kind, stream))};
    }
}

}  // namespace oncegate::upstream
