#include "cli/keys_output.hpp"

#include <algorithm>
#include <array>
#include <boost/json/serialize.hpp>
#include <string_view>
#include <vector>

#include <fmt/format.h>
#include "base/text/base64.hpp"
#include "base/text/utf8.hpp"

namespace oncegate::cli {

namespace json = boost::json;

namespace {

constexpr std::size_t max_displayed_body = 16U << 10;

/// Replaces C0 and C1 control characters and DEL with '?', except for newlines and tabs.
std::string sanitize(std::string_view text) {
    std::string out;
    for (std::size_t i = 0; i < text.size(); ++i) {
        const auto byte = static_cast<unsigned char>(text[i]);
        const bool c1 = byte == 0xC2 && i + 1 < text.size() && static_cast<unsigned char>(text[i + 1]) < 0xA0;
        const bool control = (byte < 0x20 && text[i] != '\n' && text[i] != '\t') || byte == 0x7F || c1;
        out.push_back(control ? '?' : text[i]);
        if (c1) ++i;
    }
    return out;
}

std::string display_text(const json::value& value) {
    if (value.is_string()) return sanitize(value.get_string());
    return value.is_null() ? "" : json::serialize(value);
}

/// Returns the member `name` of `record` as display text, or an empty string if the member is missing or null.
std::string text_at(const json::object& record, std::string_view name) {
    return record.contains(name) ? display_text(record.at(name)) : "";
}

/// Converts "2026-01-31T12:00:00.250Z" to "2026-01-31 12:00:00".
std::string display_time(std::string text) {
    if (const auto fraction = text.find('.'); fraction != std::string::npos) text.resize(fraction);
    std::replace(text.begin(), text.end(), 'T', ' ');
    return text;
}

void append_line(std::string& out, std::string_view name, const std::string& value) {
    if (!value.empty()) out += fmt::format("{:16}{}\n", name, value);
}

void append_response(std::string& out, const json::object& record) {
    for (const auto* fields : {record.if_contains("headers"), record.if_contains("trailers")}) {
        if (fields == nullptr || !fields->is_array()) continue;
        for (const auto& pair : fields->get_array()) {
            if (!pair.is_array() || pair.get_array().size() != 2) continue;
            out += fmt::format("  {}: {}\n", display_text(pair.at(0)), display_text(pair.at(1)));
        }
    }
    const auto encoded = text_at(record, "body");
    if (encoded.empty()) return;
    const auto body = base::decode_base64(encoded);
    if (body.has_error() || body->size() > max_displayed_body || !base::is_utf8(*body)) {
        out.append("\n(the body is binary or too large to display; use --json to get it as base64)\n");
    } else {
        out += fmt::format("\n{}\n", sanitize(*body));
    }
}

}  // namespace

std::string format_table(const json::array& records) {
    constexpr std::size_t columns = 6;
    using Row = std::array<std::string, columns>;
    std::vector<Row> rows{{"STATE", "ATTEMPT", "CREATED (UTC)", "ROUTE", "STATUS", "ID"}};
    for (const auto& value : records) {
        const auto& record = value.as_object();
        rows.push_back({text_at(record, "state"), text_at(record, "attempt"),
                        display_time(text_at(record, "created_at")), text_at(record, "route"),
                        text_at(record, "status"), text_at(record, "id")});
    }
    std::array<std::size_t, columns> widths{};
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

std::string format_record(const json::object& record) {
    std::string out;
    for (const char* name : {"id", "route", "state", "reason", "attempt"})
        append_line(out, name, text_at(record, name));
    append_line(out, "created", display_time(text_at(record, "created_at")));
    append_line(out, "lease until", display_time(text_at(record, "lease_until")));
    append_line(out, "completed", display_time(text_at(record, "completed_at")));
    append_line(out, "expires", display_time(text_at(record, "expires_at")));
    append_line(out, "key_hash", text_at(record, "key_hash"));
    append_line(out, "trace_id", text_at(record, "trace_id"));
    append_line(out, "recovery point", text_at(record, "recovery_point"));
    append_line(out, "delivery", text_at(record, "delivery"));
    const auto status = text_at(record, "status");
    if (!status.empty())
        append_line(out, "response", fmt::format("{}, {} bytes", status, text_at(record, "body_bytes")));
    append_response(out, record);
    return out;
}

}  // namespace oncegate::cli
