#include "http/content_coding.hpp"

#include <zlib.h>

#include <array>
#include <memory>
#include <new>

#include "base/text/ascii.hpp"
#include "http/field_values.hpp"

namespace oncegate::http {

namespace {

/// Returns true if `body` starts with a zlib header (RFC 1950, section 2.2). Some clients omit it from `deflate`.
bool has_zlib_header(std::string_view body) {
    if (body.size() < 2) return false;
    const unsigned method = static_cast<unsigned char>(body[0]);
    return (method & 0x0FU) == Z_DEFLATED && (method * 256 + static_cast<unsigned char>(body[1])) % 31 == 0;
}

Result<void, DecodeError> decode_zlib(bool gzip, std::string_view body, std::string& out) {
    std::array<Bytef, 16U << 10> block;
    // Empty blocks take time without producing output, so the input needs its own limit.
    if (body.size() / 2 > max_readable_content + block.size()) return DecodeError::too_large;
    // zlib selects the wrapper by the range of the window size.
    const int window_bits = gzip ? MAX_WBITS + 16 : has_zlib_header(body) ? MAX_WBITS : -MAX_WBITS;
    z_stream stream{};
    if (inflateInit2(&stream, window_bits) != Z_OK) throw std::bad_alloc();
    const std::unique_ptr<z_stream, decltype(&inflateEnd)> cleanup(&stream, &inflateEnd);
    stream.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(body.data()));
    stream.avail_in = static_cast<uInt>(body.size());
    for (;;) {
        stream.next_out = block.data();
        stream.avail_out = static_cast<uInt>(block.size());
        const int status = inflate(&stream, Z_NO_FLUSH);
        if (status != Z_OK && status != Z_STREAM_END) return DecodeError::malformed;
        out.append(reinterpret_cast<const char*>(block.data()), block.size() - stream.avail_out);
        if (out.size() > max_readable_content) return DecodeError::too_large;
        if (status == Z_OK) continue;
        if (stream.avail_in == 0) return {};
        if (!gzip) return DecodeError::malformed;
        inflateReset(&stream);  // Another member follows.
    }
}

}  // namespace

std::string content_coding(const Fields& fields) {
    std::string codings;
    if (!fields.contains("Content-Encoding")) return codings;
    for_each_element(base::to_lower(fields.combined("Content-Encoding").value_or("")), [&](std::string_view coding) {
        if (coding.empty() || coding == "identity") return;
        codings.append(codings.empty() ? "" : ",").append(coding == "x-gzip" ? "gzip" : coding);
    });
    return codings;
}

Result<std::string_view, DecodeError> readable_content(const Fields& fields, std::string_view body,
                                                       std::string& buffer) {
    const auto coding = content_coding(fields);
    if (coding.empty() || body.empty()) return body;  // Some clients send Content-Encoding even without a body.
    if (coding != "gzip" && coding != "deflate") return DecodeError::unsupported;
    buffer.clear();
    const auto decoded = decode_zlib(coding == "gzip", body, buffer);
    if (!decoded) return decoded.error();
    return std::string_view(buffer);
}

}  // namespace oncegate::http
