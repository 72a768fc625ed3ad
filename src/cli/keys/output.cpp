#include "cli/keys/output.hpp"

#include <algorithm>
#include <array>
#include <bit>
#include <boost/json/serialize.hpp>
#include <cstdint>
#include <set>
#include <string_view>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>
#include "admin/records/json.hpp"
#include "base/text/encoding.hpp"
#include "core/record/summary.hpp"

namespace oncegate::cli {

namespace json = boost::json;

namespace {

constexpr std::size_t max_displayed_body = 16U << 10;

/// Returns true for C0 and C1 controls, DEL, the line and paragraph separators, and the bidirectional controls.
bool is_control_character(std::uint32_t c) {
    return c < 0x20 || (c >= 0x7F && c < 0xA0) || c == 0x061C || c == 0x200E || c == 0x200F ||
           (c >= 0x2028 && c <= 0x202E) || (c >= 0x2066 && c <= 0x2069);
}

/// Replaces each control character that is not in `kept` with an escape such as \u001b. `text` must be valid UTF-8.
std::string sanitize(std::string_view text, std::string_view kept = {}) {
    std::string out;
    while (!text.empty()) {
        const auto ones = std::countl_one(static_cast<unsigned char>(text.front()));
        const auto character = text.substr(0, static_cast<std::size_t>(std::max(ones, 1)));
        std::uint32_t code_point = static_cast<unsigned char>(character.front()) & (0x7FU >> ones);
        for (const char c : character.substr(1)) code_point = code_point << 6 | (static_cast<unsigned char>(c) & 0x3FU);
        const bool escaped = is_control_character(code_point) && !kept.contains(character);
        out += escaped ? fmt::format("\\u{:04x}", code_point) : std::string(character);
        text.remove_prefix(character.size());
    }
    return out;
}

std::string display_text(const json::value& value) {
    if (value.is_string()) return sanitize(value.get_string());
    return value.is_null() ? "" : sanitize(json::serialize(value));
}

/// Returns the member `name` of `record` as display text, or an empty string if the member is missing or null.
std::string text_at(const json::object& record, std::string_view name) {
    return record.contains(name) ? display_text(record.at(name)) : "";
}

/// Returns a member of the record's request summary as display text, or an empty string if there is no summary.
std::string request_text(const json::object& record, std::string_view name) {
    const auto* request = record.if_contains("request");
    return request != nullptr && request->is_object() ? text_at(request->get_object(), name) : "";
}

/// Returns the mark for a value of which the record may have only the start.
std::string_view truncation_mark(std::string_view stored, std::size_t limit) {
    return core::may_be_truncated(stored, limit) ? "…" : "";
}

std::string request_line(const json::object& record, bool with_host) {
    const auto method = request_text(record, "method");
    if (method.empty()) return {};
    const auto path = request_text(record, "path");
    return fmt::format("{} {}{}{}", method, with_host ? request_text(record, "host") : "", path,
                       truncation_mark(path, core::max_summary_path_bytes));
}

/// Formats NAME=VALUE. A value that could be mistaken for several pairs is quoted.
std::string format_pair(std::string_view name, const json::value& value) {
    const auto text = display_text(value);
    const bool is_plain = !text.empty() && text.find_first_of(" \"=") == std::string::npos;
    return fmt::format("{}={}{}", sanitize(name), is_plain ? text : sanitize(json::serialize(value)),
                       value.is_string() ? truncation_mark(value.get_string(), core::max_summary_value_bytes) : "");
}

std::vector<std::string> label_pairs(const json::object& record) {
    std::vector<std::string> pairs;
    if (const auto* labels = record.if_contains("labels")) {
        for (const auto& label : labels->as_object()) pairs.push_back(format_pair(label.key(), label.value()));
    }
    return pairs;
}

/// Returns the name under which `request_id` is displayed. Without an X-Request-Id header, it is the trace ID of the
/// first attempt, which the service may not have logged. The record has only the trace ID of the latest attempt.
std::string_view request_id_name(const json::object& record) {
    const auto id = request_text(record, "request_id");
    const auto trace_id = text_at(record, "trace_id");
    if (id == trace_id) return "trace_id";
    const bool has_first_trace = !trace_id.empty() && text_at(record, "attempt") == "1";
    const bool has_trace_syntax = id.size() == 32 && id.find_first_not_of("0123456789abcdef") == std::string::npos;
    return has_trace_syntax && !has_first_trace ? "request_or_trace_id" : "request_id";
}

/// Returns the labels. Without labels, only the request ID distinguishes requests to the same path.
std::string labels_cell(const json::object& record) {
    const auto pairs = label_pairs(record);
    if (!pairs.empty() || request_text(record, "request_id").empty()) return fmt::format("{}", fmt::join(pairs, " "));
    return format_pair(request_id_name(record), record.at("request").at("request_id"));
}

void append_line(std::string& out, std::string_view name, const std::string& value) {
    if (!value.empty()) out += fmt::format("{:15} {}\n", name, value);
}

bool is_displayable(std::string_view body) { return body.size() <= max_displayed_body && base::is_utf8(body); }

void append_response(std::string& out, const json::object& record) {
    if (!record.contains("headers")) {
        if (!text_at(record, "status").empty()) out.append("\n(the headers and the body need the role 'write')\n");
        return;
    }
    for (const auto* fields : {record.if_contains("headers"), record.if_contains("trailers")}) {
        if (fields == nullptr || !fields->is_array()) continue;
        for (const auto& pair : fields->get_array()) {
            if (!pair.is_array() || pair.get_array().size() != 2) continue;
            out += fmt::format("  {}: {}\n", display_text(pair.at(0)), display_text(pair.at(1)));
        }
    }
    const auto encoded = text_at(record, "body");
    if (const auto size = text_at(record, "body_bytes"); encoded.empty() && !size.empty() && size != "0")
        out.append("\n(the body exceeds the admin API's limit of 8 MiB, or has just been deleted)\n");
    if (encoded.empty()) return;
    const auto body = base::decode_base64(encoded);
    if (body.has_error() || !is_displayable(*body)) {
        out.append("\n(the body is binary or too large to display; use --json to get it as base64)\n");
    } else {
        out += fmt::format("\n{}\n", sanitize(*body, "\n\t"));
    }
}

/// Increases `widths` to fit the rows.
template <std::size_t columns>
std::string align_columns(const std::vector<std::array<std::string, columns>>& rows,
                          std::array<std::size_t, columns>& widths) {
    for (const auto& row : rows) {
        for (std::size_t i = 0; i < columns; ++i) widths[i] = std::max(widths[i], row[i].size());
    }
    std::string out;
    for (const auto& row : rows) {
        for (std::size_t i = 0; i + 1 < columns; ++i) out.append(row[i]).append(widths[i] + 2 - row[i].size(), ' ');
        out.append(row.back()).push_back('\n');
    }
    return out;
}

}  // namespace

std::string display_time(std::string text) {
    if (const auto fraction = text.find('.'); fraction != std::string::npos) text.resize(fraction);
    std::replace(text.begin(), text.end(), 'T', ' ');
    return text;
}

std::string unreadable_warning(std::size_t count) {
    if (count == 0) return {};
    return fmt::format(
        "{} record{} could not be searched and may also match. The searched values have expired, are truncated or "
        "corrupt, or need an encryption key that this instance lacks.\n",
        count, count == 1 ? "" : "s");
}

std::string partial_match_warning(const json::array& records) {
    const auto count = std::ranges::count_if(
        records, [](const json::value& record) { return record.as_object().contains("partial_match"); });
    if (count == 0) return {};
    return fmt::format(
        "For {} record{}, only the beginning of the value was compared, because the rest is not stored. Such a record "
        "can belong to another request.\n",
        count, count == 1 ? "" : "s");
}

std::string format_instances(const json::object& incident) {
    const auto* instances = incident.if_contains("instances");
    if (instances == nullptr) return {};
    std::vector<std::string> parts;
    for (const auto& instance : instances->as_array()) {
        const auto host = display_text(instance.at("host"));
        parts.push_back(
            fmt::format("{} ({})", host.empty() ? "not recorded" : host, display_text(instance.at("count"))));
    }
    return fmt::format("  Keys by instance: {}\n", fmt::join(parts, ", "));
}

std::string printable(std::string_view text) { return sanitize(text); }

std::string format_label(std::string_view name, std::string_view value) {
    return format_pair(name, json::value(value));
}

bool lacks_label(const json::object& record) {
    return !request_text(record, "method").empty() && label_pairs(record).empty() && !record.contains("missing_labels");
}

std::string RecordTable::format(const json::array& records) {
    for (const auto& record : records) hosts_.insert(request_text(record.as_object(), "host"));
    hosts_.erase("");
    std::vector<std::array<std::string, columns>> rows;
    if (!has_heading_)
        rows.push_back({"REFERENCE", "STATE", "ATTEMPT", "CREATED (UTC)", "ROUTE", "STATUS", "REQUEST", "LABELS"});
    has_heading_ = true;
    for (const auto& value : records) {
        const auto& record = value.as_object();
        auto state = text_at(record, "state");
        if (text_at(record, "cause") == "no_owner") state += " (no owner)";
        rows.push_back({text_at(record, "key_hash"), state, text_at(record, "attempt"),
                        display_time(text_at(record, "created_at")), text_at(record, "route"),
                        text_at(record, "status"), request_line(record, hosts_.size() > 1), labels_cell(record)});
        std::ranges::replace(rows.back(), std::string(), std::string("-"));
    }
    return align_columns(rows, widths_);
}

std::string format_response(const core::StoredResponse& response) {
    auto out = fmt::format("  {} {}\n", response.status, response.reason);
    for (const auto* fields : {&response.fields, &response.trailers}) {
        for (const auto field : *fields)
            out += fmt::format("  {}: {}\n", field.name, sanitize(admin::as_utf8(field.value)));
    }
    if (response.body.empty()) return out;
    // The body stays on one indented line, so that it cannot be mistaken for a command that the program has printed.
    return fmt::format(
        "{}\n  {}\n", out,
        is_displayable(response.body) ? sanitize(response.body) : "(the body is binary or too large to display)");
}

std::string format_report(const json::object& report) {
    std::vector<std::array<std::string, 5>> rows{{"ENDPOINT", "WRITES", "WITH KEY", "REPEATS", "FIRST REQUEST"}};
    const auto add_row = [&rows](const std::string& name, const json::object& counts) {
        std::vector<std::string> causes;
        for (const auto& cause : counts.at("causes").as_object()) {
            if (cause.value() != 0) causes.push_back(format_pair(cause.key(), cause.value()));
        }
        const auto share =
            100 * counts.at("keyed").as_int64() / std::max<std::int64_t>(1, counts.at("writes").as_int64());
        rows.push_back({name, text_at(counts, "writes"), fmt::format("{}%", share), text_at(counts, "repeats"),
                        causes.empty() ? "-" : fmt::format("{}", fmt::join(causes, " "))});
    };
    for (const auto& row : report.at("endpoints").as_array())
        add_row(display_text(row.at("endpoint")), row.as_object());
    add_row("Total", report.at("total").as_object());
    std::array<std::size_t, 5> widths{};
    auto out = fmt::format("Writes on this instance since {} UTC\n\n{}\n", display_time(text_at(report, "since")),
                           align_columns(rows, widths));
    const auto add_list = [&](const char* name, std::string_view title, const auto& format) {
        const auto& list = report.at(name).as_array();
        if (list.empty()) return;
        out.append(title).append(":\n");
        for (const auto& item : list) out += fmt::format("  {}\n", format(item.as_object()));
        out += '\n';
    };
    add_list("intervals", "Intervals between equal writes, including those beyond the window", [](const auto& item) {
        return fmt::format("below {:>4} s  {}", text_at(item, "below_seconds"), text_at(item, "count"));
    });
    add_list("examples", "Latest repeats", [](const auto& item) {
        return fmt::format("{}  {}  first={} request_id={:?} user_agent={:?}", display_time(text_at(item, "time")),
                           text_at(item, "endpoint"), text_at(item, "cause"), text_at(item, "request_id"),
                           text_at(item, "user_agent"));
    });
    for (const auto& note : report.at("notes").as_array()) out += display_text(note) + '\n';
    return out;
}

std::string format_record(const json::object& record) {
    std::string out;
    append_line(out, "reference", text_at(record, "key_hash"));
    for (const char* name : {"id", "route", "state", "reason"}) append_line(out, name, text_at(record, name));
    const bool is_resolved = text_at(record, "cause") == "resolved";
    append_line(
        out, "attempt",
        text_at(record, "attempt") +
            (is_resolved ? " (includes the resolution by an operator, which did not send the request again)" : ""));
    append_line(out, "instance", text_at(record, "instance"));
    append_line(out, "request", request_line(record, true));
    for (const auto& pair : label_pairs(record)) append_line(out, "label", pair);
    if (const auto* missing = record.if_contains("missing_labels")) {
        for (const auto& name : missing->as_array()) {
            append_line(out, "label",
                        display_text(name) + ": the request had no such value, or is older than this label");
        }
    }
    if (lacks_label(record)) append_line(out, "label", fmt::format("None. {}", label_advice));
    append_line(out, "upstream", request_text(record, "upstream"));
    if (const auto name = request_id_name(record); name != "trace_id")
        append_line(out, name, request_text(record, "request_id"));
    append_line(out, "created", display_time(text_at(record, "created_at")));
    append_line(out, "lease until", display_time(text_at(record, "lease_until")));
    append_line(out, "completed", display_time(text_at(record, "completed_at")));
    append_line(out, "expires", display_time(text_at(record, "expires_at")));
    append_line(out, "operation_id", text_at(record, "operation_id"));
    append_line(out, "trace_id", text_at(record, "trace_id"));
    append_line(out, "delivery", text_at(record, "delivery"));
    const auto status = text_at(record, "status");
    if (!status.empty())
        append_line(out, "response", fmt::format("{}, {} bytes", status, text_at(record, "body_bytes")));
    append_response(out, record);
    return out;
}

}  // namespace oncegate::cli
