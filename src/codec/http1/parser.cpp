#include "codec/http1/parser.hpp"

#include <algorithm>
#include <cstring>
#include <limits>

#include "base/text/encoding.hpp"
#include "codec/request_target.hpp"
#include "http/field_values.hpp"
#include "http/message.hpp"

namespace oncegate::codec::http1 {

namespace {

using ParseError = beast::http::error;

/// A server should ignore empty lines before a request (RFC 9112, section 2.2).
constexpr std::size_t max_leading_empty_lines = 4;
/// The length of a chunk size line with 16 hexadecimal digits and no extensions, including CR LF.
constexpr std::size_t max_chunk_size_line = 18;

http::HttpVersion to_version(int version) {
    return version == 10 ? http::HttpVersion::http10 : http::HttpVersion::http11;
}

/// Returns true if the chunk size in `line` is zero. `line` must end with CR LF.
bool is_last_chunk(std::string_view line) {
    return line.front() == '0' && line.find_first_not_of('0') == line.find_first_of("\r; \t");
}

/// Returns true if a rejected request line ends with a well-formed HTTP version. This check is needed because Beast
/// reports unsupported and malformed versions with the same error.
bool has_unsupported_version(std::string_view line) {
    const auto version = line.substr(line.rfind(' ') + 1);
    return std::ranges::count(line, ' ') == 2 && version.size() == 10 && version.starts_with("HTTP/") &&
           base::is_digit(version[5]) && version[6] == '.' && base::is_digit(version[7]);
}

StreamError unsupported_codings(std::string_view codings) {
    bool well_formed = true;
    bool ends_with_chunked = false;
    http::for_each_element(codings, [&](std::string_view coding) {
        well_formed = well_formed && base::is_token(coding) && !ends_with_chunked;
        ends_with_chunked = base::iequals(coding, "chunked");
    });
    if (well_formed && ends_with_chunked) return malformed("Only the chunked transfer coding is supported.", 501);
    return malformed("Transfer-Encoding must be exactly \"chunked\".");
}

}  // namespace

template <bool is_request>
Parser<is_request>::Parser(std::size_t head_limit, bool responds_to_head) : head_limit_(head_limit) {
    this->header_limit(std::numeric_limits<std::uint32_t>::max());
    this->body_limit(std::numeric_limits<std::uint64_t>::max());
    this->skip(responds_to_head);
}

/// Returns the next unchecked line with its CR LF, or an empty view if that line is incomplete.
template <bool is_request>
Result<std::string_view, StreamError> Parser<is_request>::next_line(std::string_view input) {
    const auto end = input.find('\n', checked_ + searched_);
    searched_ = end == std::string_view::npos ? input.size() - checked_ : 0;
    if (end == std::string_view::npos) return std::string_view();
    const auto line = input.substr(checked_, end + 1 - checked_);
    if (line.size() < 2 || input[end - 1] != '\r')
        return malformed("The start line and each header line must end with CRLF.");
    if (line.front() == ' ' || line.front() == '\t')
        return malformed("The start line and header lines must not begin with whitespace.");
    checked_ = end + 1;
    return line;
}

template <bool is_request>
StreamError Parser<is_request>::discard_head(StreamError error) {
    head_ = Head();
    return error;
}

template <bool is_request>
Result<std::size_t, StreamError> Parser<is_request>::parse_head(std::string_view input) {
    input = input.substr(0, head_limit_);
    for (;;) {
        const auto line = next_line(input);
        if (!line) return discard_head(line.error());
        if (line->empty()) break;
        const bool blank = line->size() == 2;
        if (fields_offset_ == 0) {
            if (is_request && blank && checked_ <= 2 * max_leading_empty_lines) continue;
            if (const auto parsed = parse_start_line(*line); !parsed) return discard_head(parsed.error());
            fields_offset_ = checked_;
        } else if (blank) {
            const auto parsed = parse_fields(input.substr(fields_offset_, checked_ - fields_offset_));
            if (!parsed) return parsed.error();
            return std::exchange(checked_, 0);
        }
    }
    if (fields_offset_ == 0 && checked_ < input.size()) {
        // Check the first byte now, because a peer that uses another protocol, such as TLS, may never send a line feed.
        const char first = input[checked_];
        const bool plausible = is_request ? first == '\r' || base::is_tchar(first) : first == 'H';
        // An HTTP/2 server starts with a short SETTINGS frame, whose first byte is zero.
        if (!is_request && first == '\0')
            return malformed("The server seems to use HTTP/2. Use an h2c:// URL or set protocol: http2.");
        if (!plausible) return malformed("The message is not a valid HTTP/1.x message.");
    }
    if (input.size() < head_limit_) return std::size_t{0};
    if (fields_offset_ == 0) return malformed("The request line exceeds the size limit. Use a shorter URL.", 414);
    return discard_head(malformed("The header section exceeds the size limit. Send fewer or smaller headers.", 431));
}

template <bool is_request>
Result<void, StreamError> Parser<is_request>::parse_start_line(std::string_view line) {
    // Normalize two harmless status line variants that Beast rejects: versions HTTP/1.2 to HTTP/1.9 (RFC 9110, section
    // 2.5), and a missing space before an empty reason phrase. Rejecting the response would leave the proxy without the
    // outcome of a request that the upstream may have executed.
    constexpr auto minor = std::string_view("HTTP/1.").size();
    constexpr auto status_end = std::string_view("HTTP/1.1 200").size();
    std::string normalized;
    if (!is_request && line.size() > status_end) {
        if (line[minor] > '1' && line[minor] <= '9') line = normalized.assign(line).replace(minor, 1, "1");
        if (line.size() == status_end + 2) line = normalized.assign(line).insert(status_end, " ");
    }

    ErrorCode error;
    if (this->put(boost::asio::const_buffer(line.data(), line.size()), error) == line.size()) return {};
    if (!is_request) return malformed("The status line is malformed.");
    if (error == ParseError::bad_version && has_unsupported_version(line)) {
        return malformed("Only HTTP/1.0 and HTTP/1.1 are supported.", 505);
    }
    return malformed("The request line must be a method, a target and a version, separated by single spaces.");
}

template <bool is_request>
bool Parser<is_request>::is_bodiless_response() const {
    if constexpr (is_request) {
        return false;
    } else {
        return !http::response_has_body(this->skip() ? "HEAD" : "GET", head_.status);
    }
}

/// Returns true, and notes the repetition, if a field of a response only repeats the framing of an earlier line.
template <bool is_request>
bool Parser<is_request>::skip_repeated_framing(std::string_view name, std::string_view value) {
    // Rejecting a request loses nothing, but a rejected response belongs to a request that may have been executed.
    if (is_request) return false;
    const bool is_framing = base::iequals(name, "Content-Length") ||
                            (base::iequals(name, "Transfer-Encoding") && base::iequals(value, "chunked"));
    const auto first = is_framing ? head_.fields.find(name) : std::nullopt;
    if (!first || !base::iequals(*first, value)) return false;
    has_repeated_framing_ = true;
    return true;
}

/// Passes a field section to Beast. Beast stops before a line that it rejects. Parsing resumes after that line if its
/// value cannot affect the framing, because rejecting a response would make the outcome of the request unknown.
template <bool is_request>
beast::error_code Parser<is_request>::put_fields(std::string_view lines) {
    for (;;) {
        ErrorCode error;
        lines.remove_prefix(this->put(boost::asio::const_buffer(lines.data(), lines.size()), error));
        // Beast consumes two bytes of a line that starts with a bare CR, and the rest must not be read as a field.
        if (!error || error == ParseError::bad_line_ending) return error;
        const auto line = lines.substr(0, lines.find("\r\n"));
        const auto name = line.substr(0, line.find(':'));
        if (name == line || std::ranges::any_of(line, base::is_invalid_in_field)) return error;
        const auto value = base::trim_ows(line.substr(name.size() + 1));
        lines.remove_prefix(line.size() + 2);
        if (skip_repeated_framing(name, value)) continue;
        if (base::iequals(name, "Content-Length") || base::iequals(name, "Transfer-Encoding")) {
            if (!is_bodiless_response()) return error;
        } else if (!base::iequals(name, "Connection") && !base::iequals(name, "Proxy-Connection")) {
            return error;
        }
        head_.fields.add(name, value);
    }
}

template <bool is_request>
Result<void, StreamError> Parser<is_request>::parse_fields(std::string_view lines) {
    head_.fields.reserve(16, lines.size());
    const auto error = put_fields(lines);
    if (error &&
        (error == ParseError::bad_field || error == ParseError::bad_value || error == ParseError::bad_line_ending)) {
        return discard_head(malformed("A header field has an invalid name or value."));
    }
    const auto bad_length = malformed("Content-Length or Transfer-Encoding is invalid, or both are present.");
    if constexpr (is_request) {
        if (const auto valid = validate_target(head_); !valid) return discard_head(error ? bad_length : valid.error());
    }
    if (error) return bad_length;
    const auto declared = this->content_length();
    auto framing = validate_framing(head_.version, head_.fields);
    if (declared && *declared > std::uint64_t{std::numeric_limits<std::int64_t>::max()}) framing = bad_length;
    if (!framing && !is_bodiless_response()) return framing;

    if (declared && framing) {
        length_ = *declared;
    } else if (!is_request || this->chunked()) {
        length_ = std::nullopt;
    }
    return {};
}

/// Passes the lines between two chunks to Beast once all of them have arrived. Returns the number of bytes consumed, or
/// nullopt if they are malformed.
template <bool is_request>
std::optional<std::size_t> Parser<is_request>::parse_chunk_lines(std::string_view input) {
    if (chunk_part_ == ChunkPart::data_end) {
        if (input == "\r") return 0;
        if (!input.starts_with("\r\n")) return std::nullopt;
        checked_ = 2;
        chunk_part_ = ChunkPart::size_line;
    }
    if (chunk_part_ == ChunkPart::size_line && checked_ < input.size() && base::hex_value(input[checked_]) < 0)
        return std::nullopt;
    for (bool complete = false; !complete;) {
        const auto line = next_line(input);
        if (!line || searched_ > max_overhead + max_chunk_size_line) return std::nullopt;
        if (line->empty()) return 0;
        if (chunk_part_ == ChunkPart::trailers) {
            complete = line->size() == 2;
            if (!complete) overhead_ += line->size();
        } else {
            complete = !is_last_chunk(*line);
            if (!complete) chunk_part_ = ChunkPart::trailers;
            overhead_ += line->size() - std::min(line->size(), max_chunk_size_line);
        }
        if (overhead_ > max_overhead || std::any_of(line->begin(), line->end() - 2, base::is_invalid_in_field))
            return std::nullopt;
    }
    // Treat every Beast error as malformed input, including need_more. The lines are complete, so need_more indicates
    // an unterminated quoted string in a chunk extension, which Beast would continue to parse in later lines.
    ErrorCode error;
    const auto consumed = this->put(boost::asio::const_buffer(input.data(), std::exchange(checked_, 0)), error);
    if (error) return std::nullopt;
    return consumed;
}

template <bool is_request>
typename Parser<is_request>::Decoded Parser<is_request>::parse_body(std::span<char> input) {
    Decoded decoded;
    std::span<char> data;
    while (!is_done() && decoded.consumed < input.size() && !decoded.malformed) {
        const auto rest = input.subspan(decoded.consumed);
        if (this->chunked() && chunk_part_ != ChunkPart::data) {
            const auto consumed = parse_chunk_lines({rest.data(), rest.size()});
            if (consumed == 0U) break;
            decoded.malformed = !consumed;
            decoded.consumed += consumed.value_or(0);
            continue;
        }
        ErrorCode error;
        const auto size = this->put(boost::asio::const_buffer(rest.data(), rest.size()), error);
        if (!data.empty()) std::memmove(data.data() + data.size(), rest.data(), size);
        data = {data.empty() ? rest.data() : data.data(), data.size() + size};
        decoded.consumed += size;
        decoded.malformed = error.failed();
    }
    decoded.data = {data.data(), data.size()};
    return decoded;
}

template <bool is_request>
void Parser<is_request>::on_request_impl(beast::http::verb, Text method, Text target, int version, ErrorCode&) {
    if constexpr (is_request) {
        head_.method.assign(method.data(), method.size());
        head_.target.assign(target.data(), target.size());
        head_.version = to_version(version);
    }
}

template <bool is_request>
void Parser<is_request>::on_response_impl(int status, Text reason, int version, ErrorCode& error) {
    if constexpr (!is_request) {
        if (status < 100) error = ParseError::bad_status;
        head_.status = status;
        head_.reason.assign(reason.data(), reason.size());
        head_.version = to_version(version);
    }
}

template <bool is_request>
void Parser<is_request>::on_field_impl(beast::http::field id, Text name, Text value, ErrorCode& error) {
    if (this->is_header_done()) return on_trailer_field_impl(id, name, value, error);
    // Beast accepts equal lengths. It rejects a second coding, which put_fields() then examines.
    if (id == beast::http::field::content_length && skip_repeated_framing(name, value)) return;
    head_.fields.add(name, value);
}

template <bool is_request>
void Parser<is_request>::on_trailer_field_impl(beast::http::field id, Text name, Text value, ErrorCode& error) {
    using beast::http::field;
    if (id == field::content_length || id == field::transfer_encoding) error = ParseError::bad_field;
    trailers_.add(name, value);
}

template <bool is_request>
std::size_t Parser<is_request>::on_chunk_body_impl(std::uint64_t remaining, Text data, ErrorCode&) {
    if (data.size() == remaining) chunk_part_ = ChunkPart::data_end;
    return data.size();
}

template class Parser<true>;
template class Parser<false>;

Result<void, StreamError> validate_framing(http::HttpVersion version, const http::Fields& fields) {
    const auto length = fields.find("Content-Length");
    if (const auto codings = fields.combined("Transfer-Encoding")) {
        if (length) return malformed("A message must not have both Transfer-Encoding and Content-Length.");
        if (version == http::HttpVersion::http10)
            return malformed("Transfer-Encoding is not allowed in HTTP/1.0. Use Content-Length instead.");
        if (!base::iequals(*codings, "chunked")) return unsupported_codings(*codings);
    } else if (length && (fields.count("Content-Length") > 1 || !std::ranges::all_of(*length, base::is_digit))) {
        return malformed("Content-Length must be a single decimal number.");
    }
    return {};
}

bool keeps_alive(http::HttpVersion version, const http::Fields& fields) {
    bool close = false;
    bool keep_alive = version == http::HttpVersion::http11;
    for (const auto field : fields) {
        if (!base::iequals(field.name, "Connection")) continue;
        http::for_each_element(field.value, [&](std::string_view option) {
            close = close || base::iequals(option, "close");
            keep_alive = keep_alive || base::iequals(option, "keep-alive");
        });
    }
    return keep_alive && !close;
}

}  // namespace oncegate::codec::http1
