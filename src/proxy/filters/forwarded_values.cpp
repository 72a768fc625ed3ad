#include "proxy/filters/forwarded_values.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "base/json/document.hpp"
#include "base/text/ascii.hpp"
#include "core/credentials/identity_lookup.hpp"
#include "http/content_coding.hpp"

namespace oncegate::proxy {

namespace {

/// A value is never changed to make it valid, because the values of two callers could then become equal.
Result<std::string_view, Error> header_value_at(const base::JsonDocument& document, std::string_view pointer) {
    auto text = core::identifier_at(document, pointer);
    if (text && (std::ranges::any_of(*text, base::is_control) || base::trim_ows(*text) != *text))
        return Error{"is not valid in a header"};
    return text;
}

}  // namespace

bool reads_response_body(const config::Authorize& rule) {
    return core::has_kind(rule.sources, core::KeyLocation::Kind::json);
}

Result<http::Fields, Error> read_forwarded_values(const config::Authorize& rule, codec::BufferedResponse response) {
    if (rule.sources.empty()) return std::move(response.head.fields);
    const auto& received = response.head.fields;
    std::optional<base::JsonDocument> document;
    if (reads_response_body(rule)) {
        // Some services compress their responses whatever Accept-Encoding says.
        std::string buffer;
        if (const auto content = http::readable_content(received, response.body, buffer))
            document = base::JsonDocument::read(*content);
        if (!document) return Error{"its body is not valid JSON, or repeats the name of a member"};
    }
    auto fields = received;
    for (std::size_t index = 0; index < rule.sources.size(); ++index) {
        const auto& name = rule.forward[index];
        const auto& source = rule.sources[index];
        fields.remove(name);
        if (source.kind == core::KeyLocation::Kind::header) {
            for (const auto field : received) {
                if (base::iequals(field.name, source.name)) fields.add(name, field.value);
            }
            continue;
        }
        const auto value = header_value_at(*document, source.name);
        if (!value) return Error{fmt::format("json:{} {}", source.name, value.error().message)};
        fields.add(name, *value);
    }
    return fields;
}

}  // namespace oncegate::proxy
