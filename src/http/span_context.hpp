#pragma once
// Names one span of one trace, as W3C Trace Context writes it: hex digits, which is also how access log and collectors
// want them.

#include <algorithm>
#include <array>
#include <string_view>
#include "base/text/hex.hpp"

namespace oncegate::http {

/// The digits that such names are written with.
constexpr bool is_lower_hex(std::string_view text) {
    return std::ranges::all_of(text, [](char c) { return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f'); });
}

/// A default one names nothing; one may name a trace without a span.
class SpanContext {
 public:
    static constexpr std::size_t trace_digits = 32;
    static constexpr std::size_t span_digits = 16;
    static constexpr std::size_t all_digits = trace_digits + span_digits;

    SpanContext() = default;
    /// Lower-case hex, `trace_digits` and `span_digits` of them; `span` may be empty.
    SpanContext(std::string_view trace, std::string_view span) {
        trace.copy(digits_.data(), trace_digits);
        span.copy(digits_.data() + trace_digits, span_digits);
    }

    /// Empty: none.
    std::string_view trace() const { return part(0, trace_digits); }
    std::string_view span() const { return part(trace_digits, span_digits); }

    /// The span of what a span does itself, number by number. Spans that have some end with 00.
    SpanContext child(unsigned char number) const {
        SpanContext made = *this;
        made.digits_[all_digits - 2] = base::hex_digit(number / 16U);
        made.digits_[all_digits - 1] = base::hex_digit(number);
        return made;
    }

    friend bool operator==(const SpanContext&, const SpanContext&) = default;

 private:
    std::string_view part(std::size_t start, std::size_t length) const {
        return digits_[start] == '\0' ? std::string_view() : std::string_view(digits_.data() + start, length);
    }
    std::array<char, all_digits> digits_{};
};

}  // namespace oncegate::http
