#pragma once
// A trace ID and span ID (W3C Trace Context). Both are stored in hexadecimal, the format that the traceparent header,
// the access log and trace collectors use.

#include <algorithm>
#include <array>
#include <string_view>
#include "base/text/encoding.hpp"

namespace oncegate::http {

/// Returns true if `text` contains only lower-case hexadecimal digits.
constexpr bool is_lower_hex(std::string_view text) {
    return std::ranges::all_of(text, [](char c) { return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f'); });
}

/// Identifies a span within a trace. Both IDs are empty by default, and the trace ID can be set without a span ID.
class SpanContext {
 public:
    static constexpr std::size_t trace_digits = 32;
    static constexpr std::size_t span_digits = 16;
    static constexpr std::size_t all_digits = trace_digits + span_digits;

    SpanContext() = default;
    /// The IDs must be lower-case hexadecimal of length `trace_digits` and `span_digits`. `span` may also be empty.
    SpanContext(std::string_view trace, std::string_view span) {
        trace.copy(digits_.data(), trace_digits);
        span.copy(digits_.data() + trace_digits, span_digits);
    }

    /// Returns the trace ID, or an empty view if it is not set.
    std::string_view trace() const { return part(0, trace_digits); }
    std::string_view span() const { return part(trace_digits, span_digits); }

    /// Returns the context of a child span, whose ID is this span's ID with the last byte replaced by `number`. The
    /// proxy generates parent span IDs that end in a zero byte, so any non-zero `number` gives a distinct ID.
    SpanContext child(unsigned char number) const {
        SpanContext result = *this;
        result.digits_[all_digits - 2] = base::hex_digit(number / 16U);
        result.digits_[all_digits - 1] = base::hex_digit(number);
        return result;
    }

    friend bool operator==(const SpanContext&, const SpanContext&) = default;

 private:
    std::string_view part(std::size_t start, std::size_t length) const {
        return digits_[start] == '\0' ? std::string_view() : std::string_view(digits_.data() + start, length);
    }
    std::array<char, all_digits> digits_{};
};

}  // namespace oncegate::http
