// A chunked body is the same however it is cut into segments, and for another parser as well.

#include <boost/beast/http/parser.hpp>
#include <boost/beast/http/string_body.hpp>
#include <string>

#include "codec/http1/chunked_decoder.hpp"
#include "fuzz.hpp"

namespace {

namespace http = boost::beast::http;
using oncegate::codec::ChunkedDecoder;
using Step = ChunkedDecoder::Step;

struct Decoded {
    Step end = Step::need_more;  ///< need_more: it was cut off
    std::string content;
    oncegate::http::Fields trailers;
    std::size_t consumed = 0;
};

/// As a connection would: what was not consumed is offered again with `segment` bytes more behind it.
Decoded decode(std::string_view body, std::size_t segment) {
    ChunkedDecoder decoder;
    Decoded decoded;
    for (std::size_t come = 0; come < body.size() && decoded.end == Step::need_more;) {
        come = std::min(body.size(), come + segment);
        for (auto step = Step::piece; step == Step::piece;) {
            const auto result = decoder.next(body.substr(decoded.consumed, come - decoded.consumed));
            decoded.consumed += result.consumed;
            decoded.content += result.piece;
            step = result.step;
            if (step != Step::piece) decoded.end = step;
            fuzz::expect(step != Step::piece || !result.piece.empty(), "a piece is never empty");
        }
    }
    decoded.trailers = decoder.trailers();
    return decoded;
}

}  // namespace

void fuzz::run(std::string_view input) {
    const auto whole = decode(input, input.size());
    for (const std::size_t segment : {1U, 7U}) {
        const auto cut = decode(input, segment);
        expect(cut.end == whole.end, "segments do not change whether a body is accepted");
        expect(cut.content == whole.content, "segments do not change the content");
        if (whole.end != Step::finished) continue;
        expect(cut.consumed == whole.consumed, "segments do not change where the body ends");
        expect(cut.trailers == whole.trailers, "segments do not change the trailers");
    }
    if (whole.end != Step::finished) return;

    const std::string head = "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n";
    http::request_parser<http::string_body> beast;
    beast.eager(true);
    beast.header_limit(1U << 30);
    beast.body_limit(boost::none);
    boost::beast::error_code error;
    const auto message = head + std::string(input.substr(0, whole.consumed));
    for (std::size_t read = 0; read < message.size() && !error && !beast.is_done();)
        read += beast.put(boost::asio::const_buffer(message.data() + read, message.size() - read), error);
    expect(!error && beast.is_done(), "another parser accepts the body");
    expect(beast.get().body() == whole.content, "another parser sees the same content");
}
