#include "telemetry/access_log.hpp"

#include <array>
#include <chrono>
#include <ctime>
#include <stdexcept>

#include "base/text/json_append.hpp"

namespace oncegate::telemetry {

namespace {

/// `name` is written as it stands in the line: `,"status":`.
void append_text(std::string& out, std::string_view name, std::string_view value) {
    out.append(name);
    base::append_quoted(out, value);
}

/// A value of the proxy's own, or a token of HTTP: nothing in it needs quoting.
void append_word(std::string& out, std::string_view name, std::string_view value) {
    out.append(name).append(value).push_back('"');
}

void append_number(std::string& out, std::string_view name, std::uint64_t value) {
    out.append(name);
    base::append_digits(out, value);
}

void append_ms(std::string& out, std::string_view name, std::chrono::nanoseconds duration) {
    out.append(name);
    base::append_milliseconds(out, duration);
}

/// RFC 3339 with milliseconds. The part that changes once a second is kept.
void append_time(std::string& out, std::int64_t unix_ms) {
    thread_local std::time_t kept_second = -1;
    thread_local std::array<char, 32> kept_text{};
    thread_local std::size_t kept_length = 0;
    const auto second = static_cast<std::time_t>(unix_ms / 1000);
    if (second != kept_second) {
        std::tm parts{};
        gmtime_r(&second, &parts);
        kept_length = std::strftime(kept_text.data(), kept_text.size(), "%Y-%m-%dT%H:%M:%S.", &parts);
        kept_second = second;
    }
    out.append(kept_text.data(), kept_length);
    base::append_three_digits(out, static_cast<std::uint64_t>(unix_ms % 1000));
    out.push_back('Z');
}

}  // namespace

void append_json_line(std::string& out, const RequestInfo& report, std::int64_t unix_ms) {
    out.append(R"({"time":")");
    append_time(out, unix_ms);
    out.push_back('"');
    append_text(out, R"(,"route":)", report.route);
    append_word(out, R"(,"method":")", report.method);
    append_text(out, R"(,"path":)", report.path);
    append_number(out, R"(,"status":)", static_cast<std::uint64_t>(report.status));
    append_word(out, R"(,"outcome":")", name_of(report.outcome));
    append_word(out, R"(,"key_hash":")", report.key_hash);
    if (!report.key.empty()) append_text(out, R"(,"key":)", report.key);
    append_word(out, R"(,"fingerprint":")", report.fingerprint);
    append_number(out, R"(,"attempt":)", report.attempt);
    out.append(report.replayed ? R"(,"replayed":true)" : R"(,"replayed":false)");
    if (report.would_be) append_word(out, R"(,"shadow":")", name_of(*report.would_be));
    if (!report.delivery.empty()) append_word(out, R"(,"delivery":")", report.delivery);
    append_number(out, R"(,"bytes_in":)", report.bytes_in);
    append_number(out, R"(,"bytes_out":)", report.bytes_out);
    append_ms(out, R"(,"duration_ms":)", report.total);
    append_ms(out, R"(,"upstream_ms":)", report.upstream.total);
    append_ms(out, R"(,"store_ms":)", report.store.total);
    append_word(out, R"(,"trace_id":")", report.tracing.span.trace());
    append_text(out, R"(,"client":)", report.client);
    out.push_back('}');
}

void append_text_line(std::string& out, const RequestInfo& report, std::int64_t unix_ms) {
    append_time(out, unix_ms);
    out.append(" ").append(report.client.empty() ? "-" : report.client).append(" ").append(report.method).append(" ");
    base::append_quoted(out, report.path);
    append_number(out, " ", static_cast<std::uint64_t>(report.status));
    out.append(" ").append(name_of(report.outcome));
    if (!report.delivery.empty()) out.append(" delivery=").append(report.delivery);
    out.append(" route=").append(report.route.empty() ? "-" : report.route);
    out.append(" key_hash=").append(report.key_hash.empty() ? "-" : report.key_hash);
    if (!report.key.empty()) append_text(out, " key=", report.key);
    append_number(out, " attempt=", report.attempt);
    append_number(out, " in=", report.bytes_in);
    append_number(out, " out=", report.bytes_out);
    append_ms(out, " ms=", report.total);
    out.append(" trace_id=").append(report.tracing.span.trace());
}

namespace {

LogSink open_output(const std::string& file) {
    return file.empty() ? LogSink::standard_output() : LogSink::of_file(file);
}

LogSink first_output(const std::string& file) {
    try {
        return open_output(file);
    } catch (const std::runtime_error& fault) {
        throw std::runtime_error(std::string("log.file: ").append(fault.what()));
    }
}

}  // namespace

AccessLog::AccessLog(const config::Log& options)
    : format_(options.format), file_(options.file), lines_(first_output(options.file)) {}

bool AccessLog::reopen() {
    if (file_.empty()) return true;
    try {
        lines_.turn_to(open_output(file_));
        return true;
    } catch (const std::runtime_error&) {
        return false;
    }
}

void AccessLog::write(const RequestInfo& report) {
    using std::chrono::system_clock;
    const auto now =
        std::chrono::duration_cast<std::chrono::milliseconds>(system_clock::now().time_since_epoch()).count();
    thread_local std::string line;
    line.clear();
    if (format_ == config::Log::Format::json) {
        append_json_line(line, report, now);
    } else {
        append_text_line(line, report, now);
    }
    line.push_back('\n');
    lines_.write(line);
}

}  // namespace oncegate::telemetry
