#include "telemetry/trace_context.hpp"

#include <array>
#include <charconv>
#include <random>

namespace oncegate::telemetry {

namespace {

constexpr std::string_view field_name = "traceparent";
constexpr std::size_t version_00_length = 55;

bool all_zero(std::string_view text) { return text.find_first_not_of('0') == std::string_view::npos; }

void fill_with_random_hex(char* to, std::size_t bytes) {
    thread_local std::mt19937_64 generator{std::random_device{}()};
    constexpr std::string_view digits = "0123456789abcdef";
    std::uint64_t word = 0;
    for (std::size_t byte = 0; byte < bytes; ++byte, word >>= 8) {
        if (byte % sizeof(word) == 0) word = generator();
        *to++ = digits[word >> 4 & 0xF];
        *to++ = digits[word & 0xF];
    }
}

/// The last two digits are left to its children.
http::SpanContext new_span(std::string_view trace) {
    std::array<char, http::SpanContext::span_digits> digits;
    digits.fill('0');
    fill_with_random_hex(digits.data(), digits.size() / 2 - 1);
    return {trace, {digits.data(), digits.size()}};
}

/// By the last 56 bits of the trace id, which are the random ones (Trace Context level 2).
bool is_in_sample(std::string_view trace, double share) {
    constexpr std::size_t random_digits = 14;
    constexpr double all = static_cast<double>(std::uint64_t{1} << 56);
    const auto tail = trace.substr(trace.size() - random_digits);
    std::uint64_t place = 0;
    std::from_chars(tail.data(), tail.data() + tail.size(), place, 16);
    return static_cast<double>(place) < share * all;
}

Tracing::Telling telling_of(const std::optional<TraceParent>& caller, std::string_view trace,
                            const std::optional<config::Tracing>& wanted) {
    if (!wanted) return Tracing::Telling::off;
    const bool told = caller ? caller->sampled == TraceParent::Sampled::yes : is_in_sample(trace, wanted->sample);
    return told ? Tracing::Telling::told : Tracing::Telling::left_out;
}

std::string traceparent(const http::SpanContext& parent, std::string_view flags) {
    std::string out;
    out.reserve(version_00_length);
    return out.append("00-").append(parent.trace()).append("-").append(parent.span()).append("-").append(flags);
}

}  // namespace

std::optional<TraceParent> read_traceparent(std::string_view value) {
    if (value.size() < version_00_length || value[2] != '-' || value[35] != '-' || value[52] != '-') {
        return std::nullopt;
    }
    const auto version = value.substr(0, 2);
    const auto trace = value.substr(3, http::SpanContext::trace_digits);
    const auto span = value.substr(36, http::SpanContext::span_digits);
    const auto flags = value.substr(53, 2);
    const bool ends_well = value.size() == version_00_length || (version != "00" && value[version_00_length] == '-');
    const bool sound = ends_well && http::is_lower_hex(version) && version != "ff" && http::is_lower_hex(trace) &&
                       http::is_lower_hex(span) && http::is_lower_hex(flags) && !all_zero(trace) && !all_zero(span);
    if (!sound) return std::nullopt;
    const bool odd = std::string_view("13579bdf").find(flags[1]) != std::string_view::npos;
    return TraceParent{trace, span, odd ? TraceParent::Sampled::yes : TraceParent::Sampled::no};
}

Tracing begin_trace(const http::Fields& received, const std::optional<config::Tracing>& wanted) {
    Tracing tracing;
    const auto caller = read_traceparent(received.find(field_name).value_or(""));
    std::array<char, http::SpanContext::trace_digits> made;
    if (!caller) fill_with_random_hex(made.data(), made.size() / 2);
    const auto trace = caller ? caller->trace : std::string_view(made.data(), made.size());
    if (caller) tracing.parent = caller->span;
    tracing.telling = telling_of(caller, trace, wanted);
    const bool told = tracing.telling == Tracing::Telling::told;
    tracing.span = told ? new_span(trace) : http::SpanContext(trace, {});
    return tracing;
}

void inject_trace(const Tracing& tracing, unsigned char child, http::Fields& fields) {
    if (tracing.telling == Tracing::Telling::told) {
        fields.set(field_name, traceparent(tracing.span.child(child), "01"));
    } else if (!read_traceparent(fields.find(field_name).value_or(""))) {
        // Where nobody has decided the next party is not kept from tracing.
        const bool decided = tracing.telling == Tracing::Telling::left_out;
        fields.set(field_name, traceparent(new_span(tracing.span.trace()), decided ? "00" : "01"));
    } else {
        return;
    }
    // What others noted of one trace has no meaning in another.
    if (tracing.parent.empty()) fields.remove("tracestate");
}

std::string random_hex(std::size_t bytes) {
    std::string out(bytes * 2, '0');
    fill_with_random_hex(out.data(), bytes);
    return out;
}

}  // namespace oncegate::telemetry
