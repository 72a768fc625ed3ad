#pragma once
// Parses HTTP/1.x with Beast, and rejects the heads that Beast accepts but that another recipient could interpret
// differently. The parser derives from basic_parser because Beast's own field container groups repeated names, which
// would break exact replay.

#include <boost/beast/http/basic_parser.hpp>
#include <span>
#include <type_traits>

#include "codec/stream.hpp"

namespace oncegate::codec::http1 {

namespace beast = boost::beast;

/// Parses one message without doing I/O. The caller passes all unconsumed input to each call and must stop after an
/// error.
///
/// Beast receives only complete lines that have passed next_line(), because it unfolds continuation lines silently and
/// accepts a bare LF inside a quoted chunk extension.
template <bool is_request>
class Parser final : private beast::http::basic_parser<is_request> {
    using Base = beast::http::basic_parser<is_request>;

 public:
    using Head = std::conditional_t<is_request, http::RequestHead, http::ResponseHead>;
    /// The limit for the chunk extensions, leading zeros and trailers of one message, in bytes.
    static constexpr std::size_t max_overhead = 16U << 10;

    /// `head_limit` is in bytes. `responds_to_head` marks the response to a HEAD request, which has no body.
    explicit Parser(std::size_t head_limit, bool responds_to_head = false);

    /// Returns the size of the head, which the caller must consume, or zero if `input` does not hold all of it yet.
    Result<std::size_t, StreamError> parse_head(std::string_view input);
    /// Returns the parsed head. After an error it is empty, unless the error concerns only the framing of a request.
    Head& head() { return head_; }
    const Head& head() const { return head_; }
    /// Returns the declared length of the body. It is zero for a request without framing fields. Invalid framing fields
    /// in a response that cannot have a body are ignored (RFC 9112, section 6.3).
    BodyLength length() const { return length_; }
    /// Returns true once a valid start line has been parsed.
    bool has_start_line() const { return fields_offset_ != 0; }
    /// Returns true if a response repeats its Content-Length or `Transfer-Encoding: chunked`. head() has only the first
    /// of these lines. A request with such lines is rejected.
    bool has_repeated_framing() const { return has_repeated_framing_; }

    struct Decoded {
        std::size_t consumed = 0;
        std::string_view data;  ///< If the input is malformed, the data decoded before the error.
        bool malformed = false;
    };
    /// Decodes as much of the body as `input` holds. It joins chunks in place, so that tiny chunks do not cause one
    /// system call each.
    Decoded parse_body(std::span<char> input);
    const http::Fields& trailers() const { return trailers_; }

    using Base::is_done;
    using Base::need_eof;

 private:
    using ErrorCode = beast::error_code;
    using Text = beast::string_view;
    enum class ChunkPart : std::uint8_t { size_line, data, data_end, trailers };

    Result<std::string_view, StreamError> next_line(std::string_view input);
    Result<void, StreamError> parse_start_line(std::string_view line);
    bool is_bodiless_response() const;
    bool skip_repeated_framing(std::string_view name, std::string_view value);
    ErrorCode put_fields(std::string_view lines);
    Result<void, StreamError> parse_fields(std::string_view lines);
    std::optional<std::size_t> parse_chunk_lines(std::string_view input);
    StreamError discard_head(StreamError error);

    void on_request_impl(beast::http::verb, Text method, Text target, int version, ErrorCode&) override;
    void on_response_impl(int status, Text reason, int version, ErrorCode& error) override;
    void on_field_impl(beast::http::field id, Text name, Text value, ErrorCode& error) override;
    /// Receives a trailer field. It is not marked `override` because only newer versions of Beast declare it. Older
    /// versions pass trailers to on_field_impl().
    virtual void on_trailer_field_impl(beast::http::field id, Text name, Text value, ErrorCode& error) final;
    void on_header_impl(ErrorCode&) override {}
    void on_body_init_impl(const boost::optional<std::uint64_t>&, ErrorCode&) override {}
    std::size_t on_body_impl(Text data, ErrorCode&) override { return data.size(); }
    void on_chunk_header_impl(std::uint64_t, Text, ErrorCode&) override { chunk_part_ = ChunkPart::data; }
    std::size_t on_chunk_body_impl(std::uint64_t remaining, Text data, ErrorCode&) override;
    void on_finish_impl(ErrorCode&) override {}

    Head head_;
    http::Fields trailers_;
    BodyLength length_ = 0;
    std::size_t head_limit_;
    std::size_t checked_ = 0;        ///< The offset in the unconsumed input up to which lines have been checked.
    std::size_t searched_ = 0;       ///< The number of bytes after `checked_` that are known to contain no LF.
    std::size_t fields_offset_ = 0;  ///< Zero until the start line has been parsed.
    std::size_t overhead_ = 0;
    ChunkPart chunk_part_ = ChunkPart::size_line;
    bool has_repeated_framing_ = false;
};

extern template class Parser<true>;
extern template class Parser<false>;

/// Accepts at most one framing field: a Content-Length with a single value, or `Transfer-Encoding: chunked` in HTTP/1.1
/// (RFC 9112, section 6.3). Beast treats a request with any other coding as having no body, which allows smuggling.
Result<void, StreamError> validate_framing(http::HttpVersion version, const http::Fields& fields);

/// Returns true if the connection may carry another message after this one (RFC 9112, section 9.3). Beast's
/// keep_alive() is not used, because it also considers Proxy-Connection and trailer fields.
bool keeps_alive(http::HttpVersion version, const http::Fields& fields);

}  // namespace oncegate::codec::http1
