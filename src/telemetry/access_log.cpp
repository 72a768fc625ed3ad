#include "telemetry/access_log.hpp"

#include <fmt/chrono.h>
#include <fmt/compile.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/clock.hpp"
#include "base/text/encoding.hpp"

namespace oncegate::telemetry {

namespace {

/// A value that is written as a JSON string.
struct Quoted {
    std::string_view text;
};

// put() writes at most max_size() bytes and returns the end of its output.
constexpr std::size_t max_size(std::string_view text) { return text.size(); }
constexpr std::size_t max_size(Quoted value) { return 6 * value.text.size() + 2; }
constexpr std::size_t max_size(std::uint64_t) { return 20; }
constexpr std::size_t max_size(std::chrono::nanoseconds) { return 24; }

[[gnu::always_inline]] inline char* put(char* to, std::string_view text) {
    return std::copy(text.begin(), text.end(), to);
}
char* put(char* to, std::uint64_t number) { return fmt::format_to(to, FMT_COMPILE("{}"), number); }

char* put(char* to, Quoted value) {
    const auto is_plain = [](char c) { return c >= ' ' && c <= '~' && c != '"' && c != '\\'; };
    if (std::ranges::all_of(value.text, is_plain)) return put(put(put(to, "\""), value.text), "\"");
    std::string escaped;
    base::append_quoted(escaped, value.text);
    return put(to, escaped);
}

/// Writes the last three decimal digits of `value`.
char* put_thousandths(char* to, std::int64_t value) {
    for (const auto digit : {value / 100 % 10, value / 10 % 10, value % 10}) *to++ = static_cast<char>('0' + digit);
    return to;
}

/// Writes milliseconds with three decimals.
char* put(char* to, std::chrono::nanoseconds duration) {
    const auto us = std::max<std::int64_t>(0, (duration.count() + 500) / 1000);
    return put_thousandths(fmt::format_to(to, FMT_COMPILE("{}."), us / 1000), us);
}

/// Appends all parts after a single capacity check.
void append(LineBuffer& out, const auto&... parts) {
    out.reserve((out.size() + ... + max_size(parts)));
    char* end = out.end();
    ((end = put(end, parts)), ...);
    out.resize(static_cast<std::size_t>(end - out.data()));
}

/// Returns an RFC 3339 time that is valid until the next call on this thread.
std::string_view timestamp(std::int64_t unix_ms) {
    thread_local std::int64_t cached_second = -1;
    thread_local std::string text;
    const auto second = unix_ms / 1000;
    if (std::exchange(cached_second, second) != second) text = fmt::format("{:%FT%T}.000Z", fmt::gmtime(second));
    put_thousandths(&text[text.size() - 4], unix_ms);
    return text;
}

std::string_view or_dash(std::string_view text) { return text.empty() ? "-" : text; }

}  // namespace

void append_json_line(LineBuffer& out, const RequestInfo& info, std::int64_t unix_ms) {
    append(out, R"({"time":")", timestamp(unix_ms), R"(","route":)", Quoted{info.route}, R"(,"method":")", info.method,
           R"(","path":)", Quoted{info.path}, R"(,"status":)", static_cast<std::uint64_t>(info.status),
           R"(,"outcome":")", name_of(info.outcome), R"(","key_hash":")", info.key_hash, "\"");
    if (!info.key.empty()) append(out, R"(,"key":)", Quoted{info.key});
    append(out, R"(,"fingerprint":")", info.fingerprint, R"(","attempt":)", info.attempt, R"(,"replayed":)",
           info.replayed ? "true" : "false");
    if (info.grpc_status) append(out, R"(,"grpc_status":)", std::uint64_t{*info.grpc_status});
    if (!info.differing_credential.empty()) append(out, R"(,"credential":)", Quoted{info.differing_credential});
    if (info.would_be) append(out, R"(,"would_be":)", Quoted{name_of(*info.would_be)});
    if (!info.delivery.empty()) append(out, R"(,"delivery":)", Quoted{info.delivery});
    if (!info.repeat.empty()) append(out, R"(,"repeat":)", Quoted{info.repeat});
    append(out, R"(,"bytes_in":)", info.bytes_in, R"(,"bytes_out":)", info.bytes_out, R"(,"duration_ms":)", info.total,
           R"(,"upstream_ms":)", info.upstream.total, R"(,"store_ms":)", info.store.total, R"(,"trace_id":")",
           info.tracing.span.trace(), R"(","client":)", Quoted{info.client}, "}");
}

void append_text_line(LineBuffer& out, const RequestInfo& info, std::int64_t unix_ms) {
    append(out, timestamp(unix_ms), " ", or_dash(info.client), " ", info.method, " ", Quoted{info.path}, " ",
           static_cast<std::uint64_t>(info.status), " ", name_of(info.outcome));
    if (info.grpc_status) append(out, " grpc_status=", std::uint64_t{*info.grpc_status});
    if (!info.differing_credential.empty()) append(out, " credential=", Quoted{info.differing_credential});
    if (info.would_be) append(out, " would_be=", name_of(*info.would_be));
    if (!info.delivery.empty()) append(out, " delivery=", info.delivery);
    if (!info.repeat.empty()) append(out, " repeat=", info.repeat);
    append(out, " route=", or_dash(info.route), " key_hash=", or_dash(info.key_hash));
    if (!info.key.empty()) append(out, " key=", Quoted{info.key});
    append(out, " attempt=", info.attempt, " in=", info.bytes_in, " out=", info.bytes_out, " ms=", info.total,
           " trace_id=", info.tracing.span.trace());
}

AccessLog::AccessLog(config::Log options) : options_(options), writer_(LogSink(STDOUT_FILENO)) {}

void AccessLog::write(const RequestInfo& info) {
    if (!options_.access) return;
    const auto append_line = options_.format == config::Log::Format::json ? append_json_line : append_text_line;
    LineBuffer line;
    append_line(line, info, base::unix_time_ms());
    line.push_back('\n');
    writer_.write({line.data(), line.size()});
}

}  // namespace oncegate::telemetry
