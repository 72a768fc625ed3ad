#include "core/policy/error_template.hpp"

#include <algorithm>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/string.hpp>
#include <optional>
#include <utility>

#include <fmt/format.h>
#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"

namespace oncegate::core {

namespace {

enum class Escaping : std::uint8_t { json, markup, plain };

Escaping escaping_for(std::string_view content_type) {
    const auto type = base::to_lower(base::trim_ows(content_type.substr(0, content_type.find(';'))));
    const std::string_view subtype = std::string_view(type).substr(std::min(type.find('/'), type.size()));
    if (subtype == "/json" || subtype.ends_with("+json")) return Escaping::json;
    if (subtype == "/xml" || subtype.ends_with("+xml") || type == "text/html") return Escaping::markup;
    return Escaping::plain;
}

/// Escapes `text` without adding quotes.
std::string escape_value(Escaping escaping, std::string_view text) {
    if (escaping == Escaping::plain) return std::string(text);
    if (escaping == Escaping::markup) return base::html_escape(text);
    const auto quoted = boost::json::serialize(boost::json::string(text));
    return quoted.substr(1, quoted.size() - 2);
}

bool is_placeholder_char(char c) { return base::is_alpha(c) || base::is_digit(c) || c == '_'; }

/// Returns the name of the placeholder that starts at `pos`, or nullopt if there is none.
std::optional<std::string_view> placeholder_at(std::string_view body, std::size_t pos) {
    if (body[pos] != '{') return std::nullopt;
    auto end = pos + 1;
    while (end < body.size() && is_placeholder_char(body[end])) ++end;
    if (end == pos + 1 || end == body.size() || body[end] != '}' || base::is_digit(body[pos + 1])) return std::nullopt;
    return body.substr(pos + 1, end - pos - 1);
}

struct PlaceholderValues {
    std::string_view code;
    std::string_view detail;
    int status = 0;
};

std::optional<std::string> placeholder_value(std::string_view name, const PlaceholderValues& values,
                                             Escaping escaping) {
    if (name == "code") return escape_value(escaping, values.code);
    if (name == "detail") return escape_value(escaping, values.detail);
    if (name == "status") return std::to_string(values.status);
    return std::nullopt;
}

std::string expand_template(const ErrorTemplate& error_template, const PlaceholderValues& values) {
    const Escaping escaping = escaping_for(error_template.content_type);
    const std::string_view body = error_template.body;
    std::string out;
    for (std::size_t pos = 0; pos < body.size();) {
        const auto name = placeholder_at(body, pos);
        const auto value = name ? placeholder_value(*name, values, escaping) : std::nullopt;
        if (value) {
            out.append(*value);
            pos += name->size() + 2;
        } else {
            out.push_back(body[pos++]);
        }
    }
    return out;
}

/// Values for validating a template. The detail contains characters that need escaping.
constexpr PlaceholderValues sample{"key-missing", "\"quoted\" \\ <b>&amp;\n", 400};

}  // namespace

Result<void, Error> validate_template(const ErrorTemplate& error_template) {
    if (error_template.body.empty())
        return Error{"must not be empty, because some clients mishandle an error response without a body"};
    for (std::size_t pos = 0; pos < error_template.body.size(); ++pos) {
        const auto name = placeholder_at(error_template.body, pos);
        if (name && !placeholder_value(*name, sample, Escaping::plain)) {
            return Error{fmt::format("unknown placeholder {{{}}}; expected {{code}}, {{detail}} or {{status}}", *name)};
        }
    }
    if (escaping_for(error_template.content_type) != Escaping::json) return {};
    boost::system::error_code error;
    boost::json::parse(expand_template(error_template, sample), error);
    if (!error) return {};
    return Error{
        "must expand to valid JSON because content_type is a JSON type; put {code} and {detail} "
        "in double quotes"};
}

Result<void, Error> validate_media_type(std::string_view text) {
    const auto essence = base::trim_ows(text.substr(0, text.find(';')));
    const auto slash = essence.find('/');
    const bool valid = slash != std::string_view::npos && base::is_token(essence.substr(0, slash)) &&
                       base::is_token(essence.substr(slash + 1)) &&
                       std::all_of(text.begin(), text.end(), [](char c) { return c >= ' ' && c < 0x7f; });
    if (valid) return {};
    return Error{"is not a media type such as application/json"};
}

bool has_route(ProblemKind kind) { return kind != ProblemKind::no_route && kind != ProblemKind::head_too_large; }

ProblemResponse render(const Problem& problem, std::string_view policy_page, const ErrorTemplates& templates,
                       ErrorFormat format) {
    auto response = render(problem, policy_page, format);
    auto found = templates.find(problem.kind);
    // Clients handle these two errors alike, so one template is enough for both.
    if (found == templates.end() && problem.kind == ProblemKind::route_changed)
        found = templates.find(ProblemKind::store_unavailable);
    if (found == templates.end()) return response;
    const auto detail = client_message(problem);
    response.body = expand_template(found->second, PlaceholderValues{fragment(problem.kind), detail, response.status});
    for (auto fields = std::exchange(response.fields, http::Fields()); const auto field : fields) {
        const bool is_content_type = base::iequals(field.name, "Content-Type");
        response.fields.add(field.name, is_content_type ? std::string_view(found->second.content_type) : field.value);
    }
    return response;
}

}  // namespace oncegate::core
