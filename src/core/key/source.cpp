#include "core/key/source.hpp"

#include <cstdlib>
#include <vector>

#include "base/json/lookup.hpp"
#include "http/form/form.hpp"
#include "http/target.hpp"

namespace oncegate::core {

namespace {

ExtractedKey extract_field(const http::Fields& fields, std::string_view name) {
    const auto lines = fields.count(name);
    if (lines != 1) return {lines == 0 ? ExtractedKey::Kind::absent : ExtractedKey::Kind::repeated, {}};
    return {ExtractedKey::Kind::found, std::string(fields.find(name).value_or(std::string_view()))};
}

ExtractedKey extract_parameter(std::vector<std::string> values) {
    if (values.size() != 1) return {values.empty() ? ExtractedKey::Kind::absent : ExtractedKey::Kind::repeated, {}};
    return {ExtractedKey::Kind::found, std::move(values.front())};
}

/// Returns true if `body` starts with an object or an array in UTF-8, UTF-16 or UTF-32, after any byte order mark.
bool looks_like_json(std::string_view body) {
    constexpr std::string_view skipped(" \t\r\n\0\xEF\xBB\xBF\xFE\xFF", 10);
    const auto first = body.find_first_not_of(skipped);
    return first != std::string_view::npos && (body[first] == '{' || body[first] == '[');
}

/// Returns true if a more lenient parser might find `pointer` in `body`. This is false if the member's name does not
/// occur, so that large documents without an optional key are still forwarded.
bool may_contain_member(std::string_view body, std::string_view pointer) {
    if (!looks_like_json(body)) return false;
    const auto name = pointer.substr(pointer.rfind('/') + 1);
    const bool is_index = name.find_first_not_of("0123456789") == std::string_view::npos;
    const bool is_escaped = name.find('~') != std::string_view::npos;
    const bool is_utf16_or_utf32 = body.find('\0') != std::string_view::npos;
    if (is_index || is_escaped || is_utf16_or_utf32) return true;
    return body.find(std::string("\"").append(name).append("\"")) != std::string_view::npos;
}

ExtractedKey extract_json(std::string_view body, std::string_view pointer) {
    if (body.empty()) return {ExtractedKey::Kind::absent, {}};
    auto found = base::json_text_at(body, pointer);
    switch (found.kind) {
        case base::JsonText::Kind::not_json:
            return {may_contain_member(body, pointer) ? ExtractedKey::Kind::unreadable : ExtractedKey::Kind::not_json,
                    {}};
        case base::JsonText::Kind::null:
        case base::JsonText::Kind::absent: return {ExtractedKey::Kind::absent, {}};
        case base::JsonText::Kind::other: return {ExtractedKey::Kind::wrong_type, {}};
        case base::JsonText::Kind::number: return {ExtractedKey::Kind::found, std::move(found.value), true};
        case base::JsonText::Kind::string: return {ExtractedKey::Kind::found, std::move(found.value)};
    }
    std::abort();
}

/// Returns the Content-Type. A repeated header counts as absent, because the upstream could use either value.
std::string_view content_type(const http::RequestHead& head) {
    if (head.fields.count("Content-Type") != 1) return {};
    return head.fields.find("Content-Type").value_or(std::string_view());
}

}  // namespace

ExtractedKey extract(const KeyLocation& location, const http::RequestHead& head, std::string_view body) {
    switch (location.kind) {
        case KeyLocation::Kind::header: return extract_field(head.fields, location.name);
        case KeyLocation::Kind::query: {
            auto query = http::split_target(head.target).query;
            if (!query.empty()) query.remove_prefix(1);
            return extract_parameter(http::query_values(query, location.name));
        }
        case KeyLocation::Kind::json: return extract_json(body, location.name);
        case KeyLocation::Kind::form:
            return extract_parameter(http::form_values(content_type(head), body, location.name));
    }
    std::abort();
}

bool body_is_event_data(const http::RequestHead& head) {
    constexpr std::string_view event_type = "application/cloudevents";
    return !base::iequals(content_type(head).substr(0, event_type.size()), event_type);
}

}  // namespace oncegate::core
