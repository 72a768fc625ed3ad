#include "admin/api/body_reader.hpp"

#include <array>
#include <string_view>
#include <utility>

#include "base/text/ascii.hpp"
#include "codec/http1/body_reader.hpp"

namespace oncegate::admin {

using Content = Result<std::string, Response>;

namespace {

/// A stated response is the only large thing that anybody sends.
constexpr std::size_t body_bytes_max = 8U << 20;
constexpr std::size_t all_bytes_max = 64U << 20;
constexpr std::chrono::milliseconds piece_limit{10'000};

Response too_large() {
    return problem(413, "The body is longer than 8 MiB. A larger response gets into its record through the proxy.");
}

Response broken(const codec::BodyFault& fault) {
    if (fault.kind == codec::BodyFault::Kind::timed_out) return problem(408, "The body did not arrive in time.");
    return problem(400, "The body broke off, or its framing is malformed.");
}

}  // namespace

bool MemoryReservation::take(std::size_t bytes) {
    if (taken_ + bytes > all_bytes_max) return false;
    taken_ += bytes;
    mine_ += bytes;
    return true;
}

Task<Content> read_content(net::BufferedStream& connection, const http::RequestHead& head, http::Framing framing,
                           MemoryReservation& share) {
    if (framing.kind == http::Framing::Kind::length && framing.bytes > body_bytes_max) co_return too_large();
    if (base::iequals(head.fields.find("Expect").value_or(""), "100-continue")) {
        constexpr std::string_view go_on = "HTTP/1.1 100 Continue\r\n\r\n";
        const std::array<asio::const_buffer, 1> pieces{asio::buffer(go_on)};
        connection.stream().deadline(piece_limit);
        co_await connection.stream().write(pieces);
    }
    std::string content;
    codec::BodyReader body(connection, framing, piece_limit);
    for (;;) {
        const auto piece = co_await body.next();
        if (piece.has_error()) co_return broken(piece.error());
        if (piece->empty()) co_return std::move(content);
        if (content.size() + piece->size() > body_bytes_max) co_return too_large();
        if (!share.take(piece->size())) {
            auto full = problem(503, "Too many large requests are being answered.");
            full.fields.add("Retry-After", "1");
            co_return full;
        }
        content.append(*piece);
    }
}

}  // namespace oncegate::admin
