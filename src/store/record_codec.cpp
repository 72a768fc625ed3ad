#include "store/record_codec.hpp"

#include <algorithm>
#include <concepts>
#include <cstdint>

#include "base/big_endian.hpp"

namespace oncegate::store {
namespace {

/// A response head is this version, a flags byte, the span context if it is flagged, the status, the reason phrase, the
/// headers, and the trailers if they are flagged.
constexpr char head_version = 5;
constexpr std::uint8_t encrypted_flag = 1;  ///< The rest is the ciphertext of a whole head; excludes the other flags.
constexpr std::uint8_t span_flag = 2;
constexpr std::uint8_t trailers_flag = 4;

/// A request head is this version, the verified signature scheme, the method, the target and the headers.
constexpr char request_head_version = 2;

constexpr char fingerprint_version = 4;

void append_text(std::string& out, std::string_view text) {
    base::append_big_endian(out, static_cast<std::uint32_t>(text.size()));
    out.append(text);
}

/// Reads values sequentially. After a read past the end, all further reads return empty values.
class Reader {
 public:
    explicit Reader(std::string_view bytes) : remaining_(bytes) {}

    template <std::unsigned_integral Integer>
    Integer read() {
        return base::read_big_endian<Integer>(read_bytes(sizeof(Integer)));
    }

    std::string_view read_bytes(std::size_t count) {
        if (count > remaining_.size()) {
            failed_ = true;
            remaining_ = {};
            return {};
        }
        const auto bytes = remaining_.substr(0, count);
        remaining_.remove_prefix(count);
        return bytes;
    }

    std::string_view read_text() { return read_bytes(read<std::uint32_t>()); }

    base::Digest read_digest() {
        base::Digest digest{};
        std::ranges::transform(read_bytes(digest.size()), digest.begin(),
                               [](char byte) { return static_cast<std::uint8_t>(byte); });
        return digest;
    }

    /// Reads the number of items that follow, each at least `item_bytes` long. Fails if they cannot fit in the
    /// remaining input, so that a corrupt count cannot cause a large allocation.
    std::size_t read_count(std::size_t item_bytes) {
        const std::size_t count = read<std::uint32_t>();
        if (count > remaining_.size() / item_bytes) failed_ = true;
        return failed_ ? 0 : count;
    }

    std::size_t remaining() const { return remaining_.size(); }
    bool is_complete() const { return !failed_ && remaining_.empty(); }

 private:
    std::string_view remaining_;
    bool failed_ = false;
};

std::size_t encoded_size(const http::Fields& fields) {
    std::size_t bytes = 4;
    for (const auto line : fields) bytes += 8 + line.name.size() + line.value.size();
    return bytes;
}

void append_fields(std::string& out, const http::Fields& fields) {
    base::append_big_endian(out, static_cast<std::uint32_t>(fields.size()));
    for (const auto line : fields) {
        append_text(out, line.name);
        append_text(out, line.value);
    }
}

void read_fields(Reader& reader, http::Fields& fields) {
    const auto lines = reader.read_count(8);
    fields.reserve(lines, reader.remaining());
    for (std::size_t index = 0; index < lines; ++index) {
        const auto name = reader.read_text();
        const auto value = reader.read_text();
        fields.add(name, value);
    }
}

}  // namespace

std::string encode_head(const core::StoredResponse& response) {
    if (!response.sealed_head.empty()) return std::string{head_version, encrypted_flag}.append(response.sealed_head);
    const bool has_span = !response.span.span().empty();
    const bool has_trailers = !response.trailers.empty();
    std::string out;
    out.reserve(2 + 2 + 4 + response.reason.size() + encoded_size(response.fields));
    out.push_back(head_version);
    out.push_back(static_cast<char>((has_span ? span_flag : 0) | (has_trailers ? trailers_flag : 0)));
    if (has_span) out.append(response.span.trace()).append(response.span.span());
    base::append_big_endian(out, static_cast<std::uint16_t>(response.status));
    append_text(out, response.reason);
    append_fields(out, response.fields);
    if (has_trailers) append_fields(out, response.trailers);
    return out;
}

std::optional<core::StoredResponse> decode_head(std::string_view bytes) {
    if (!bytes.starts_with(head_version)) return std::nullopt;
    Reader reader(bytes.substr(1));
    core::StoredResponse response;
    const auto flags = reader.read<std::uint8_t>();
    if (flags == encrypted_flag && reader.remaining() > 0) {
        response.sealed_head = reader.read_bytes(reader.remaining());
        return response;
    }
    if ((flags & ~(span_flag | trailers_flag)) != 0) return std::nullopt;
    if ((flags & span_flag) != 0) {
        const auto trace = reader.read_bytes(http::SpanContext::trace_digits);
        const auto span = reader.read_bytes(http::SpanContext::span_digits);
        if (!http::is_lower_hex(trace) || !http::is_lower_hex(span)) return std::nullopt;
        response.span = http::SpanContext(trace, span);
    }
    response.status = reader.read<std::uint16_t>();
    response.reason = reader.read_text();
    read_fields(reader, response.fields);
    if ((flags & trailers_flag) != 0) {
        read_fields(reader, response.trailers);
        if (response.trailers.empty()) return std::nullopt;
    }
    if (!reader.is_complete() || response.status < 100 || response.status > 999) return std::nullopt;
    return response;
}

std::string encode_request_head(const http::RequestHead& head, std::string_view verified_scheme) {
    std::string out;
    out.reserve(1 + 12 + verified_scheme.size() + head.method.size() + head.target.size() + encoded_size(head.fields));
    out.push_back(request_head_version);
    append_text(out, verified_scheme);
    append_text(out, head.method);
    append_text(out, head.target);
    append_fields(out, head.fields);
    return out;
}

std::optional<StoredRequestHead> decode_request_head(std::string_view bytes) {
    if (!bytes.starts_with(request_head_version)) return std::nullopt;
    Reader reader(bytes.substr(1));
    StoredRequestHead stored;
    stored.verified_scheme = reader.read_text();
    stored.head.method = reader.read_text();
    stored.head.target = reader.read_text();
    read_fields(reader, stored.head.fields);
    if (!reader.is_complete() || stored.head.method.empty() || stored.head.target.empty()) return std::nullopt;
    return stored;
}

std::string encode_fingerprint(const core::Fingerprint& fingerprint) {
    std::string out;
    out.reserve(1 + 4 + fingerprint.spec.size() + fingerprint.digest.size() + 4 + 8 * fingerprint.parts.size() + 4 +
                fingerprint.credentials.size());
    out.push_back(fingerprint_version);
    append_text(out, fingerprint.spec);
    out.append(reinterpret_cast<const char*>(fingerprint.digest.data()), fingerprint.digest.size());
    base::append_big_endian(out, static_cast<std::uint32_t>(fingerprint.parts.size()));
    for (const auto part : fingerprint.parts) base::append_big_endian(out, part);
    append_text(out, fingerprint.credentials);
    return out;
}

std::optional<core::Fingerprint> decode_fingerprint(std::string_view bytes) {
    if (!bytes.starts_with(fingerprint_version)) return std::nullopt;
    Reader reader(bytes.substr(1));
    core::Fingerprint fingerprint;
    fingerprint.spec = reader.read_text();
    fingerprint.digest = reader.read_digest();
    const auto parts = reader.read_count(8);
    fingerprint.parts.reserve(parts);
    for (std::size_t index = 0; index < parts; ++index) fingerprint.parts.push_back(reader.read<std::uint64_t>());
    fingerprint.credentials = reader.read_text();
    if (!reader.is_complete()) return std::nullopt;
    return fingerprint;
}

http::SpanContext read_trace(std::string_view text) {
    if (text.size() != http::SpanContext::trace_digits || !http::is_lower_hex(text)) return {};
    return {text, {}};
}

}  // namespace oncegate::store
