#include "http/content_coding.hpp"

#include <brotli/decode.h>
#include <zlib.h>
#include <zstd.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <limits>
#include <memory>
#include <new>

#include "base/text/ascii.hpp"
#include "http/field_values.hpp"

namespace oncegate::http {

namespace {

using DecodeBlock = std::array<std::uint8_t, 16U << 10>;

/// The result of one call to a decompression library.
struct DecodeStep {
    std::size_t consumed = 0;
    std::size_t produced = 0;
    bool complete = false;  ///< The input may end here.
    bool failed = false;
};

/// Calls `step(input, block)` until the input is decoded or the decoder stops making progress.
template <class Step>
Result<void, DecodeError> run_decoder(std::string_view input, std::size_t max_bytes, const ContentSink& sink,
                                      Step step) {
    // Empty blocks take time without producing output, so the input needs its own limit.
    if (input.size() / 2 > max_bytes + sizeof(DecodeBlock)) return DecodeError::too_large;
    for (DecodeBlock block;;) {
        const DecodeStep result = step(input, block);
        if (result.failed) return DecodeError::malformed;
        if (result.produced > max_bytes) return DecodeError::too_large;
        max_bytes -= result.produced;
        input.remove_prefix(result.consumed);
        sink({reinterpret_cast<const char*>(block.data()), result.produced});
        if (result.complete && input.empty()) return {};
        if (result.consumed == 0 && result.produced == 0) return DecodeError::malformed;
    }
}

/// Returns true if `body` starts with a zlib header (RFC 1950, section 2.2). Some clients omit it from `deflate`.
bool has_zlib_header(std::string_view body) {
    if (body.size() < 2) return false;
    const unsigned method = static_cast<unsigned char>(body[0]);
    return (method & 0x0FU) == Z_DEFLATED && (method * 256 + static_cast<unsigned char>(body[1])) % 31 == 0;
}

Result<void, DecodeError> decode_zlib(bool gzip, std::string_view body, std::size_t max_bytes,
                                      const ContentSink& sink) {
    // zlib selects the wrapper by the range of the window size.
    const int window_bits = gzip ? MAX_WBITS + 16 : has_zlib_header(body) ? MAX_WBITS : -MAX_WBITS;
    z_stream stream{};
    if (inflateInit2(&stream, window_bits) != Z_OK) throw std::bad_alloc();
    const std::unique_ptr<z_stream, decltype(&inflateEnd)> cleanup(&stream, &inflateEnd);
    return run_decoder(body, max_bytes, sink, [&](std::string_view input, DecodeBlock& block) {
        const auto offered = std::min<std::size_t>(input.size(), std::numeric_limits<uInt>::max());
        stream.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(input.data()));
        stream.avail_in = static_cast<uInt>(offered);
        stream.next_out = block.data();
        stream.avail_out = static_cast<uInt>(block.size());
        const int status = inflate(&stream, Z_NO_FLUSH);
        const bool complete = status == Z_STREAM_END;
        if (complete && gzip) inflateReset(&stream);  // Another member may follow.
        return DecodeStep{offered - stream.avail_in, block.size() - stream.avail_out, complete,
                          !complete && status != Z_OK};
    });
}

/// Fails the decoder's allocations above `bytes`.
struct BrotliAllocationLimit {
    std::size_t bytes = std::numeric_limits<std::size_t>::max();
    bool was_exceeded = false;

    static void* allocate(void* self, std::size_t size) {
        auto& limit = *static_cast<BrotliAllocationLimit*>(self);
        limit.was_exceeded = limit.was_exceeded || size > limit.bytes;
        return limit.was_exceeded ? nullptr : std::malloc(size);
    }
    static void release(void*, void* address) { std::free(address); }
};

Result<void, DecodeError> decode_brotli(std::string_view body, std::size_t max_bytes, const ContentSink& sink,
                                        BrotliAllocationLimit& limit) {
    const std::unique_ptr<BrotliDecoderState, decltype(&BrotliDecoderDestroyInstance)> state(
        BrotliDecoderCreateInstance(&BrotliAllocationLimit::allocate, &BrotliAllocationLimit::release, &limit),
        &BrotliDecoderDestroyInstance);
    if (!state) throw std::bad_alloc();
    return run_decoder(body, max_bytes, sink, [&](std::string_view input, DecodeBlock& block) {
        const auto* next_in = reinterpret_cast<const std::uint8_t*>(input.data());
        auto* next_out = block.data();
        auto unread = input.size();
        auto space = block.size();
        const auto status = BrotliDecoderDecompressStream(state.get(), &unread, &next_in, &space, &next_out, nullptr);
        return DecodeStep{input.size() - unread, block.size() - space, status == BROTLI_DECODER_RESULT_SUCCESS,
                          status == BROTLI_DECODER_RESULT_ERROR};
    });
}

Result<void, DecodeError> decode_zstd(std::string_view body, std::size_t max_bytes, const ContentSink& sink) {
    const std::unique_ptr<ZSTD_DCtx, decltype(&ZSTD_freeDCtx)> context(ZSTD_createDCtx(), &ZSTD_freeDCtx);
    if (!context) throw std::bad_alloc();
    ZSTD_DCtx_setParameter(context.get(), ZSTD_d_windowLogMax, 23);  // 8 MiB (RFC 9659, section 3)
    bool at_frame_start = true;
    return run_decoder(body, max_bytes, sink, [&](std::string_view input, DecodeBlock& block) {
        // libzstd also accepts the formats that preceded RFC 8878, and does not apply the window limit to them.
        const bool is_standard = input.starts_with("\x28\xB5\x2F\xFD");
        const bool is_skippable = input.size() >= 4 && input.substr(1, 3) == "\x2A\x4D\x18";
        if (at_frame_start && !is_standard && !is_skippable) return DecodeStep{0, 0, false, true};
        ZSTD_inBuffer in{input.data(), input.size(), 0};
        ZSTD_outBuffer out{block.data(), block.size(), 0};
        const auto status = ZSTD_decompressStream(context.get(), &out, &in);
        at_frame_start = status == 0;
        return DecodeStep{in.pos, out.pos, at_frame_start, ZSTD_isError(status) != 0};
    });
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

Result<void, DecodeError> decode_content(std::string_view coding, std::string_view body, std::size_t max_bytes,
                                         const ContentSink& sink) {
    if (body.empty()) return {};  // Some clients send Content-Encoding even without a body.
    if (coding == "gzip" || coding == "deflate") return decode_zlib(coding == "gzip", body, max_bytes, sink);
    if (BrotliAllocationLimit unlimited; coding == "br") return decode_brotli(body, max_bytes, sink, unlimited);
    if (coding == "zstd") return decode_zstd(body, max_bytes, sink);
    return DecodeError::unsupported;
}

bool is_quick_to_decode(std::string_view coding, std::string_view body, std::size_t max_bytes) {
    // A few bytes of input can make a decoder build its tables, which takes microseconds.
    constexpr std::size_t input_max = 2U << 10;
    constexpr std::size_t output_max = 64U << 10;
    if (body.size() > input_max) return false;
    max_bytes = std::min(max_bytes, output_max);
    const ContentSink discard = [](std::string_view) {};
    // Brotli fills its window of up to 16 MiB before it returns any output.
    BrotliAllocationLimit limit{4 * output_max};
    const auto decoded = coding == "br" ? decode_brotli(body, max_bytes, discard, limit)
                                        : decode_content(coding, body, max_bytes, discard);
    return !limit.was_exceeded && (decoded || decoded.error() != DecodeError::too_large);
}

Result<std::string_view, DecodeError> readable_content(const Fields& fields, std::string_view body,
                                                       std::string& buffer) {
    const auto coding = content_coding(fields);
    if (coding.empty()) return body;
    buffer.clear();
    const auto decoded =
        decode_content(coding, body, readable_content_max, [&](std::string_view block) { buffer.append(block); });
    if (!decoded) return decoded.error();
    return std::string_view(buffer);
}

}  // namespace oncegate::http
