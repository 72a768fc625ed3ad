#pragma once
// Parses each test input whole, byte by byte and in other segment sizes, and checks that the results are equal.

#include "support/catch.hpp"
#include "support/http1_parse.hpp"

namespace oncegate::test {

constexpr int accepted = 0;
constexpr int incomplete = -1;

struct StatusRow {
    std::string raw;
    int status;
    std::string_view section;
};

template <bool is_request>
ParsedMessage checked_parse(std::string_view input, ParseOptions options) {
    auto whole = parse_in_segments<is_request>(input, input.size(), options);
    for (const std::size_t segment : {1U, 2U, 3U, 5U, 7U, 1000U}) {
        INFO("segments of " << segment << " bytes");
        CHECK((parse_in_segments<is_request>(input, segment, options) == whole));
    }
    return whole;
}

inline ParsedMessage parse_request(std::string_view input, ParseOptions options = {}) {
    return checked_parse<true>(input, options);
}

inline ParsedMessage parse_response(std::string_view input, ParseOptions options = {}) {
    return checked_parse<false>(input, options);
}

/// Returns `accepted`, `incomplete` or the error status for a request head.
inline int request_status(std::string_view input, ParseOptions options = {}) {
    const auto message = parse_request(input, options);
    return message.state == ParseState::partial_head ? incomplete : message.error_status;
}

inline int line_status(const std::string& line) { return request_status(line + "\r\nHost: example.com\r\n\r\n"); }

}  // namespace oncegate::test
