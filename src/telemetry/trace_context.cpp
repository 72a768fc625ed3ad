#include "telemetry/trace_context.hpp"

#include <fmt/compile.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cstring>
#include <random>
#include "base/text/encoding.hpp"

namespace oncegate::telemetry {

namespace {

constexpr std::string_view field_name = "traceparent";
constexpr std::size_t version_00_length = 55;

/// Returns the two hexadecimal digits of each byte.
constexpr auto make_hex_pairs() {
    std::array<std::array<char, 2>, 256> pairs{};
    for (std::size_t i = 0; i < pairs.size(); ++i) pairs[i] = {base::hex_digit(i >> 4), base::hex_digit(i)};
    return pairs;
}
constexpr auto hex_pairs = make_hex_pairs();

bool all_zero(std::string_view text) { return text.find_first_not_of('0') == std::string_view::npos; }

void fill_with_random_hex(char* to, std::size_t bytes) {
    thread_local std::mt19937_64 generator{std::random_device{}()};
    for (std::size_t offset = 0; offset < bytes; offset += 8) {
        auto word = generator();
        for (auto i = offset; i < std::min(offset + 8, bytes); ++i, word >>= 8) {
            std::memcpy(to + 2 * i, hex_pairs[word & 0xFF].data(), 2);
        }
    }
}

/// Generates a span ID in `trace`. The last two digits are zero; they are reserved for numbering child spans.
http::SpanContext new_span(std::string_view trace) {
    std::array<char, http::SpanContext::span_digits> digits;
    digits.fill('0');
    fill_with_random_hex(digits.data(), digits.size() / 2 - 1);
    return {trace, {digits.data(), digits.size()}};
}

/// Makes the sampling decision from the last 56 bits of the trace ID, which are random (Trace Context Level 2).
bool is_in_sample(std::string_view trace, double ratio) {
    constexpr std::size_t random_digits = 14;
    constexpr double range = static_cast<double>(std::uint64_t{1} << 56);
    const auto tail = trace.substr(trace.size() - random_digits);
    std::uint64_t position = 0;
    std::from_chars(tail.data(), tail.data() + tail.size(), position, 16);
    return static_cast<double>(position) < ratio * range;
}

void set_traceparent(http::Fields& fields, const http::SpanContext& parent, bool sampled) {
    std::array<char, version_00_length> text;
    const char* end =
        fmt::format_to(text.data(), FMT_COMPILE("00-{}-{}-0{}"), parent.trace(), parent.span(), sampled ? '1' : '0');
    fields.set(field_name, std::string_view(text.data(), end));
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
    const bool valid_length = value.size() == version_00_length || (version != "00" && value[version_00_length] == '-');
    const bool valid = valid_length && http::is_lower_hex(version) && version != "ff" && http::is_lower_hex(trace) &&
                       http::is_lower_hex(span) && http::is_lower_hex(flags) && !all_zero(trace) && !all_zero(span);
    if (!valid) return std::nullopt;
    const bool sampled = std::string_view("13579bdf").contains(flags[1]);
    return TraceParent{trace, span, sampled};
}

Tracing begin_trace(const http::Fields& received, const std::optional<config::Tracing>& options) {
    Tracing tracing;
    const auto caller = read_traceparent(received.find(field_name).value_or(""));
    std::array<char, http::SpanContext::trace_digits> generated;
    if (!caller) fill_with_random_hex(generated.data(), generated.size() / 2);
    const auto trace = caller ? caller->trace : std::string_view(generated.data(), generated.size());
    if (caller) tracing.parent = caller->span;
    const bool sampled = options && (caller ? caller->sampled : is_in_sample(trace, options->sample));
    if (options) tracing.sampling = sampled ? Tracing::Sampling::sampled : Tracing::Sampling::not_sampled;
    tracing.span = sampled ? new_span(trace) : http::SpanContext(trace, {});
    return tracing;
}

void inject_trace(const Tracing& tracing, unsigned char child, http::Fields& fields) {
    // Any generated header would replace the sampling decision of the upstream.
    if (tracing.sampling == Tracing::Sampling::off) return;
    if (tracing.sampling == Tracing::Sampling::sampled) {
        set_traceparent(fields, tracing.span.child(child), true);
    } else if (!read_traceparent(fields.find(field_name).value_or(""))) {
        set_traceparent(fields, new_span(tracing.span.trace()), false);
    } else {
        return;
    }
    // A received tracestate does not apply to a newly started trace.
    if (tracing.parent.empty()) fields.remove("tracestate");
}

std::string random_hex(std::size_t bytes) {
    std::string out(bytes * 2, '0');
    fill_with_random_hex(out.data(), bytes);
    return out;
}

}  // namespace oncegate::telemetry
