#include "codec/http1/body_reader.hpp"

#include <algorithm>
#include <boost/asio/error.hpp>
#include <optional>
#include <utility>

namespace oncegate::codec {

namespace {

constexpr std::size_t piece_limit = 64U << 10;

using Kind = http::Framing::Kind;
using Piece = BodyReader::Piece;

BodyFault to_body_error(const error_code& error) {
    BodyFault fault;
    fault.kind = error == asio::error::timed_out ? BodyFault::Kind::timed_out : BodyFault::Kind::cut_off;
    return fault;
}

}  // namespace

BodyReader::BodyReader(net::BufferedStream& connection, http::Framing framing, std::chrono::milliseconds idle)
    : connection_(connection),
      kind_(framing.kind),
      finished_(framing.kind == Kind::none || (framing.kind == Kind::length && framing.bytes == 0)),
      left_(framing.bytes),
      idle_(idle) {}

std::optional<Piece> BodyReader::try_next() {
    if (finished_) return Piece(std::string_view());
    if (broken_) return Piece(*broken_);
    return kind_ == Kind::chunked ? take_chunked() : take_plain();
}

std::optional<Piece> BodyReader::take_plain() {
    std::string_view piece = connection_.buffered();
    if (piece.empty()) return std::nullopt;
    if (kind_ == Kind::length) {
        piece = piece.substr(0, static_cast<std::size_t>(std::min<std::uint64_t>(left_, piece.size())));
        left_ -= piece.size();
        finished_ = left_ == 0;
    }
    connection_.consume(piece.size());
    return Piece(piece);
}

/// All chunks that are there, as one piece: they may be of a byte each, and whoever takes a piece makes a system call
/// or more of it. What follows the last one tells whether the message ends there: finished() then says so with it.
std::optional<Piece> BodyReader::take_chunked() {
    std::string_view piece;
    for (;;) {
        const auto result = chunked_.next(connection_.buffered());
        connection_.consume(result.consumed);
        if (result.step == ChunkedDecoder::Step::piece) {
            piece = piece.empty() ? result.piece : connection_.joined(piece, result.piece);
            continue;
        }
        finished_ = result.step == ChunkedDecoder::Step::finished;
        if (result.step == ChunkedDecoder::Step::malformed) broken_ = BodyFault{BodyFault::Kind::malformed};
        if (!piece.empty() || finished_) return Piece(piece);
        if (broken_) return Piece(*broken_);
        return std::nullopt;
    }
}

Task<Piece> BodyReader::next() {
    bool waiting = false;
    while (true) {
        if (auto piece = try_next()) co_return std::move(*piece);
        // One deadline for the whole piece: chunk lines that trickle in do not move it.
        if (!waiting) connection_.stream().deadline(idle_);
        waiting = true;
        const std::size_t held = connection_.buffered().size();
        const net::IoResult read = co_await connection_.fill(held + piece_limit);
        note(read);
    }
}

void BodyReader::note(const net::IoResult& read) {
    if (!read.error) return;
    if (kind_ == Kind::until_close && read.error == asio::error::eof) {
        finished_ = true;
    } else {
        broken_ = to_body_error(read.error);
    }
}

bool BodyReader::has_arrived(std::size_t bytes) {
    if (finished_ || broken_) return true;
    if (kind_ == Kind::length) return connection_.buffered().size() >= std::min<std::uint64_t>(left_, bytes);
    if (kind_ != Kind::chunked) return !connection_.buffered().empty();
    const auto result = chunked_.skip_framing(connection_.buffered());
    connection_.consume(result.consumed);
    finished_ = result.step == ChunkedDecoder::Step::finished;
    if (result.step == ChunkedDecoder::Step::malformed) broken_ = BodyFault{BodyFault::Kind::malformed};
    const bool content = result.step == ChunkedDecoder::Step::piece && !connection_.buffered().empty();
    return finished_ || broken_ || content;
}

Task<std::optional<BodyFault>> BodyReader::arrival(std::size_t bytes) {
    bool waiting = false;
    while (!has_arrived(bytes)) {
        // As in next(): each piece has its time, and chunk lines that trickle in are none.
        if (!waiting || kind_ == Kind::length) connection_.stream().deadline(idle_);
        waiting = true;
        const std::size_t held = connection_.buffered().size();
        const net::IoResult read = co_await connection_.fill(held + piece_limit);
        note(read);
    }
    co_return broken_;
}

}  // namespace oncegate::codec
