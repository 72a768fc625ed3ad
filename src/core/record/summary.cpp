#include "core/record/summary.hpp"
#include "core/key/key.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "base/crypto/hash.hpp"
#include "base/json/document.hpp"
#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"
#include "core/key/source.hpp"
#include "core/record/scope.hpp"
#include "http/content_coding.hpp"
#include "http/target.hpp"

namespace oncegate::core {

namespace {

/// The stored form is this byte and the KeySpelling, followed by values that each end with a zero byte: the five
/// strings of RequestSummary, and then the name and value of each label. The first byte of an encrypted summary is
/// zero.
constexpr char summary_version = 2;
constexpr std::size_t summary_members = 5;

/// These values are stored as labels, so that earlier releases can decode the summary. The name of a configured label
/// starts with a letter.
constexpr std::string_view key_digest_label = "_key";
constexpr std::string_view redirect_label = "_redirect";
constexpr std::size_t key_digest_digits = 16;

/// The record ID is the salt. Equal keys therefore have different digests, and a reader of the database must test each
/// guess against each record.
std::string digest_of_key(const RecordId& id, std::string_view key) {
    base::Sha256 hash;
    hash.update_prefixed("oncegate key 1");
    hash.update(id);
    hash.update(key);
    return base::to_hex(hash.finish(), key_digest_digits);
}

bool is_continuation_byte(char c) { return (static_cast<unsigned char>(c) & 0xC0) == 0x80; }

void append_summary_value(std::string& out, std::string_view value, std::size_t limit = max_summary_value_bytes) {
    if (value.size() <= limit && std::ranges::all_of(value, [](char c) { return c >= ' ' && c <= '~'; }))
        return out.append(value).push_back('\0');
    const bool is_text = base::is_utf8(value);
    const auto end = out.size() + limit;
    for (const char c : value) {
        const auto byte = static_cast<unsigned char>(c);
        const bool is_escaped = base::is_control(c) || (!is_text && byte >= 0x80);
        if (out.size() + (is_escaped ? 3 : 1) > end) {
            // Remove the start of a character that does not fit.
            for (char last = c; is_text && is_continuation_byte(last); out.pop_back()) last = out.back();
            break;
        }
        if (is_escaped) {
            out += fmt::format("%{:02X}", byte);
        } else {
            out.push_back(c);
        }
    }
    out.push_back('\0');
}

/// Servlet containers append the session ID to the path if the client does not accept cookies.
std::string_view without_session_id(std::string_view path) {
    return !path.contains(';') ? path : path.substr(0, base::to_lower(path).find(";jsessionid="));
}

bool is_body_label(const LabelRule& label) {
    const auto kind = label.location.kind;
    return label.source == LabelRule::Source::request &&
           (kind == KeyLocation::Kind::json || kind == KeyLocation::Kind::form);
}

/// Unlike a key, a label keeps the spelling of a JSON number, so that exact_label() can detect an ambiguous one.
std::string read_request_label(const KeyLocation& location, const http::RequestHead& head, std::string_view content) {
    if (location.kind != KeyLocation::Kind::json) return extract(location, head, content).text;
    using enum base::JsonDocument::Kind;
    const auto json = base::JsonDocument::read(content);
    const auto node = json ? base::json_find(*json, location.name) : std::nullopt;
    if (!node || (json->kind(*node) != string && json->kind(*node) != number)) return {};
    return std::string(json->text(*node));
}

/// Returns an empty string if the request has no value for the label.
std::string read_label(const LabelRule& label, const SummarySource& source, std::string_view content) {
    switch (label.source) {
        case LabelRule::Source::request:
            return read_request_label(
                label.location, source.authorized_head != nullptr ? *source.authorized_head : source.head, content);
        case LabelRule::Source::jwt:
            return source.claims == nullptr ? "" : claim_value(*source.claims, label.location.name).value_or("");
        case LabelRule::Source::key: return std::string(source.key);
        case LabelRule::Source::auth:
            return source.authorization == nullptr ? ""
                                                   : source.authorization->combined(label.location.name).value_or("");
    }
    return {};
}

std::optional<KeySpelling> take_spelling(std::string_view& bytes) {
    using enum KeySpelling;
    for (const auto spelling : {unknown, plain, quoted, upper_case, quoted_upper_case}) {
        if (base::consume(bytes, static_cast<char>(spelling))) return spelling;
    }
    return std::nullopt;
}

}  // namespace

bool reads_body(const std::vector<LabelRule>& labels) { return std::ranges::any_of(labels, is_body_label); }

std::string encode_summary(const SummarySource& source, const std::vector<LabelRule>& labels) {
    const auto& head = source.head;
    std::string out;
    out.reserve(max_summary_value_bytes);
    out.push_back(summary_version);
    out.push_back(static_cast<char>(source.key_spelling));
    append_summary_value(out, head.method);
    append_summary_value(out, http::effective_host(head));
    append_summary_value(out, without_session_id(http::split_target(head.target).path), max_summary_path_bytes);
    append_summary_value(out, source.upstream);
    const auto request_id = head.fields.find("X-Request-Id").value_or("");
    append_summary_value(out, request_id.empty() ? source.trace_id : request_id);

    std::string decoded;
    std::string_view content;
    if (source.body.size() <= max_label_body_bytes && reads_body(labels)) {
        if (const auto readable = http::readable_content(head.fields, source.body, decoded)) content = *readable;
    }
    for (const auto& label : labels) {
        const auto value = read_label(label, source, content);
        if (value.empty()) continue;
        append_summary_value(out, label.name);
        append_summary_value(out, value);
    }
    return out;
}

void append_key_digest(std::string& summary, const RecordId& id, std::string_view key) {
    for (const auto part : key_parts(key))
        summary.append(key_digest_label).append(1, '\0').append(digest_of_key(id, part)).append(1, '\0');
}

void append_first_redirect(std::string& summary, const RecordId& id) {
    summary.append(redirect_label).append(1, '\0').append(base::to_hex(id)).append(1, '\0');
}

bool has_key(const RequestSummary& summary, const RecordId& id, std::string_view key) {
    return std::ranges::contains(summary.key_digests, digest_of_key(id, key));
}

std::optional<RequestSummary> decode_summary(std::string_view bytes) {
    if (!base::consume(bytes, summary_version) || !bytes.ends_with('\0') || !base::is_utf8(bytes)) return std::nullopt;
    const auto spelling = take_spelling(bytes);
    if (!spelling) return std::nullopt;
    std::vector<std::string> values;
    while (!bytes.empty()) {
        const auto& value = values.emplace_back(base::take_until(bytes, '\0'));
        if (std::ranges::any_of(value, base::is_control)) return std::nullopt;
    }
    if (values.size() < summary_members || (values.size() - summary_members) % 2 != 0) return std::nullopt;
    RequestSummary summary{values[0], values[1], values[2], values[3], values[4], {}, *spelling};
    for (auto i = summary_members; i < values.size(); i += 2) {
        if (values[i] == key_digest_label) {
            summary.key_digests.push_back(values[i + 1]);
        } else if (values[i] == redirect_label) {
            summary.first_redirect = base::from_hex<RecordId>(values[i + 1]);
        } else {
            summary.labels.push_back({values[i], values[i + 1]});
        }
    }
    return summary;
}

std::string_view exact_label(const RequestSummary& summary, std::string_view name) {
    const auto label = std::ranges::find(summary.labels, name, &Label::name);
    if (label == summary.labels.end()) return {};
    const std::string_view value = label->value;
    for (std::size_t i = 0; i < value.size(); ++i) {
        if (value[i] == '%' && base::hex_byte(value.substr(i + 1)) >= 0) return {};
    }
    // The upstream may have stored 7.0 as either "7.0" or "7", and a lookup of the other would find nothing.
    if (const auto json = base::json_text_at(value, "");
        json.kind == base::JsonText::Kind::number && json.value != value)
        return {};
    return may_be_truncated(value, max_summary_value_bytes) || base::trim_ows(value) != value ? "" : value;
}

}  // namespace oncegate::core
