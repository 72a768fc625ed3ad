#pragma once
// A message body in pieces, transfer coding removed, trailers set apart (R9, R78). Strict chunked parsing (R117).

#include <optional>
#include <string_view>

#include "async/task.hpp"
#include "base/result.hpp"
#include "codec/http1/chunked_decoder.hpp"
#include "http/framing.hpp"
#include "net/buffered_stream.hpp"

namespace oncegate::codec {

struct BodyFault {
    enum class Kind : std::uint8_t {
        cut_off,    ///< the peer closed before the end (R65, R87)
        timed_out,  ///< no piece within the idle time
        malformed,  ///< bad chunk framing
    };
    Kind kind = Kind::cut_off;
};

class BodyReader {
 public:
    using Piece = Result<std::string_view, BodyFault>;

    /// `idle`: longest wait for the next piece. The connection must outlive the reader.
    BodyReader(net::BufferedStream& connection, http::Framing framing, std::chrono::milliseconds idle);

    /// The next piece, all that is there of it; valid until the next call. Empty exactly once, at the end, and after
    /// it. The connection then stands at the first byte after the message.
    Task<Piece> next();

    /// Waits until so many bytes of a body of known length are there, or the first of a chunked one, or its end, and
    /// takes none of them: next() need not wait then. Why they will not come; nothing when all is well.
    Task<std::optional<BodyFault>> arrival(std::size_t bytes);

    /// What next() would give without waiting; nothing when it would wait.
    std::optional<Piece> try_next();

    /// Changes the longest wait for a piece, for a reader that has a time for the whole.
    void wait_at_most(std::chrono::milliseconds idle) { idle_ = idle; }

    bool finished() const { return finished_; }

    /// Fields after the last chunk; for pass-through only.
    const http::Fields& trailers() const { return chunked_.trailers(); }

 private:
    std::optional<Piece> take_plain();
    std::optional<Piece> take_chunked();
    bool has_arrived(std::size_t bytes);
    void note(const net::IoResult& read);

    net::BufferedStream& connection_;
    http::Framing::Kind kind_;
    bool finished_;
    std::uint64_t left_;  ///< with Kind::length
    std::chrono::milliseconds idle_;
    ChunkedDecoder chunked_;           ///< with Kind::chunked
    std::optional<BodyFault> broken_;  ///< sticks: a broken body never ends well
};

}  // namespace oncegate::codec
