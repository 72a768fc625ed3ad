#pragma once
// Runs the HTTP/1 parser over one message without I/O. The unit tests and the fuzzers share it.

#include <algorithm>
#include <string>

#include "codec/http1/parser.hpp"

namespace oncegate::test {

enum class ParseState : std::uint8_t { partial_head, bad_head, partial_body, bad_body, until_close, complete };

struct ParseOptions {
    std::size_t head_limit = 64U << 10;
    bool responds_to_head = false;
};

struct ParsedMessage {
    ParseState state = ParseState::partial_head;
    int error_status = 0;  ///< zero unless the head was rejected
    std::string method, target, reason;
    int status = 0;
    http::HttpVersion version = http::HttpVersion::http11;
    http::Fields fields, trailers;
    codec::BodyLength length;
    std::size_t head_bytes = 0;  ///< zero unless the head was accepted
    bool has_repeated_framing = false;
    std::string body;
    std::string rest;  ///< The input after a complete message.

    friend bool operator==(const ParsedMessage&, const ParsedMessage&) = default;
};

/// Parses `input` as if it arrived `segment` bytes at a time.
template <bool is_request>
ParsedMessage parse_in_segments(std::string_view input, std::size_t segment, ParseOptions options = {}) {
    codec::http1::Parser<is_request> parser(options.head_limit, options.responds_to_head);
    ParsedMessage message;
    std::string buffer;
    const auto receive = [&] {
        const auto next = input.substr(0, segment);
        buffer += next;
        input.remove_prefix(next.size());
        return !next.empty();
    };
    while (message.head_bytes == 0) {
        if (!receive()) return message;
        const auto size = parser.parse_head(buffer);
        if (!size) {
            message.state = ParseState::bad_head;
            message.error_status = size.error().status;
            return message;
        }
        message.head_bytes = *size;
    }
    buffer.erase(0, message.head_bytes);

    message.state = parser.need_eof() ? ParseState::until_close : ParseState::partial_body;
    do {
        const auto decoded = parser.parse_body(buffer);
        message.body += decoded.data;
        buffer.erase(0, decoded.consumed);
        if (decoded.malformed) message.state = ParseState::bad_body;
    } while (message.state != ParseState::bad_body && !parser.is_done() && receive());
    if (parser.is_done()) {
        message.state = ParseState::complete;
        message.trailers = parser.trailers();
        message.rest = buffer.append(input);
    }

    // Copy the head last, so that tests detect a trailer that was wrongly added to the header fields.
    const auto& head = parser.head();
    if constexpr (is_request) {
        message.method = head.method;
        message.target = head.target;
    } else {
        message.status = head.status;
        message.reason = head.reason;
    }
    message.version = head.version;
    message.fields = head.fields;
    message.length = parser.length();
    message.has_repeated_framing = parser.has_repeated_framing();
    return message;
}

}  // namespace oncegate::test
