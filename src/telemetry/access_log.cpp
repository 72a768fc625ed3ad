#include "telemetry/access_log.hpp"

#include <fmt/compile.h>
#include <unistd.h>

#include <algorithm>
#include <boost/json/serialize.hpp>
#include <chrono>

#include "base/clock.hpp"
#include "base/text/encoding.hpp"
#include "base/text/time.hpp"

namespace oncegate::telemetry {

namespace {

/// Appends formatted text. Formatting directly into a string would resize it for each part.
void append_format(std::string& out, const auto& format, const auto&... arguments) {
    fmt::memory_buffer text;
    fmt::format_to(fmt::appender(text), format, arguments...);
    out.append(text.data(), text.size());
}

std::string json_string(std::string_view text) {
    std::string out;
    base::append_quoted(out, text);
    return out;
}

/// Quotes a key or a label. Valid text stays as it is, so that a search finds it here and in the audit events.
std::string json_text(std::string_view text) {
    return base::is_utf8(text) && !base::has_control_character(text) ? boost::json::serialize(text) : json_string(text);
}

/// Formats milliseconds with three decimals.
std::string format_ms(std::chrono::nanoseconds duration) {
    const auto us = std::max<std::int64_t>(0, (duration.count() + 500) / 1000);
    // The digits of 1000 + n supply the leading zeros in much less time than a format with a width.
    auto text = std::to_string(us / 1000);
    const auto point = text.size();
    text.append(fmt::format_int(1000 + us % 1000).data(), 4)[point] = '.';
    return text;
}

void append_json_labels(std::string& out, const std::vector<core::Label>& labels) {
    out.append(R"(,"labels":{)");
    for (const auto& label : labels) out.append(json_string(label.name) + ':' + json_text(label.value) + ',');
    out.back() = '}';
}

std::string_view or_dash(std::string_view text) { return text.empty() ? "-" : text; }

}  // namespace

void append_json_line(std::string& out, const RequestInfo& info, std::int64_t unix_ms) {
    append_format(out,
                  FMT_COMPILE(R"({{"time":"{}","route":{},"method":"{}","path":{},"status":{},"outcome":"{}",)"
                              R"("key_hash":"{}")"),
                  base::format_time(unix_ms), json_string(info.route), info.method, json_string(info.path), info.status,
                  base::name_of(info.outcome), info.key_hash);
    if (!info.key.empty()) out.append(R"(,"key":)").append(json_text(info.key));
    if (!info.labels.empty()) append_json_labels(out, info.labels);
    append_format(out, FMT_COMPILE(R"(,"fingerprint":"{}","attempt":{},"replayed":{})"), info.fingerprint, info.attempt,
                  info.replayed);
    if (info.grpc_status) out.append(R"(,"grpc_status":)").append(std::to_string(*info.grpc_status));
    if (!info.differing_credential.empty())
        out.append(R"(,"credential":)").append(json_string(info.differing_credential));
    if (info.would_be) out.append(R"(,"would_be":)").append(json_string(base::name_of(*info.would_be)));
    if (!info.delivery.empty()) out.append(R"(,"delivery":)").append(json_string(info.delivery));
    if (!info.repeat.empty()) out.append(R"(,"repeat":)").append(json_string(info.repeat));
    append_format(out,
                  FMT_COMPILE(R"(,"bytes_in":{},"bytes_out":{},"duration_ms":{},"upstream_ms":{},"store_ms":{},)"
                              R"("trace_id":"{}","client":{}}})"),
                  info.bytes_in, info.bytes_out, format_ms(info.total), format_ms(info.upstream.total),
                  format_ms(info.store.total), info.tracing.span.trace(), json_string(info.client));
}

void append_text_line(std::string& out, const RequestInfo& info, std::int64_t unix_ms) {
    append_format(out, FMT_COMPILE("{} {} {} {} {} {}"), base::format_time(unix_ms), or_dash(info.client), info.method,
                  json_string(info.path), info.status, base::name_of(info.outcome));
    if (info.grpc_status) out.append(" grpc_status=").append(std::to_string(*info.grpc_status));
    if (!info.differing_credential.empty()) out.append(" credential=").append(json_string(info.differing_credential));
    if (info.would_be) out.append(" would_be=").append(base::name_of(*info.would_be));
    if (!info.delivery.empty()) out.append(" delivery=").append(info.delivery);
    if (!info.repeat.empty()) out.append(" repeat=").append(info.repeat);
    append_format(out, FMT_COMPILE(" route={} key_hash={}"), or_dash(info.route), or_dash(info.key_hash));
    if (!info.key.empty()) out.append(" key=").append(json_text(info.key));
    for (const auto& label : info.labels) out.append(" label." + label.name + '=' + json_text(label.value));
    append_format(out, FMT_COMPILE(" attempt={} in={} out={} ms={} trace_id={}"), info.attempt, info.bytes_in,
                  info.bytes_out, format_ms(info.total), info.tracing.span.trace());
}

AccessLog::AccessLog(config::Log options) : options_(options), writer_(LogSink(STDOUT_FILENO)) {}

void AccessLog::write(const RequestInfo& info) {
    if (!options_.access) return;
    const auto append_line = options_.format == config::Log::Format::json ? append_json_line : append_text_line;
    std::string line;
    line.reserve(512);
    append_line(line, info, base::unix_time_ms());
    line.push_back('\n');
    writer_.write(line);
}

}  // namespace oncegate::telemetry
