#include "core/response/uncaught_error.hpp"

#include <optional>
#include <string>

#include "base/text/ascii.hpp"
#include "http/content_coding.hpp"
#include "http/field_values.hpp"

namespace oncegate::core {

namespace {

/// A gateway can add a second value to each of these headers.
bool has_field_element(const http::Fields& fields, std::string_view name, std::string_view wanted) {
    bool is_found = false;
    http::for_each_element(fields.combined(name).value_or(""),
                           [&](std::string_view element) { is_found = is_found || base::iequals(element, wanted); });
    return is_found;
}

/// `content` is nullopt if the body cannot be decoded or has not arrived.
bool is_express_error_page(const http::Fields& fields, std::optional<std::string_view> content) {
    if (!has_field_element(fields, "Content-Security-Policy", "default-src 'none'") ||
        !has_field_element(fields, "X-Content-Type-Options", "nosniff") ||
        !has_field_element(fields, "Content-Type", "text/html; charset=utf-8"))
        return false;
    // An application can put the same headers on its own responses, but Express gives those an ETag.
    if (!content) return !fields.contains("ETag");
    // Express also sends the page if no handler matches the request.
    return content->contains("<title>Error</title>") && !content->contains("<pre>Cannot P") &&
           !content->contains("<pre>Cannot DELETE ");
}

/// Fastify's error has no distinctive header, but its body has the code of an exception from axios.
bool is_fastify_axios_error(std::string_view content) {
    return content.contains(R"("statusCode":)") &&
           (content.contains(R"("code":"ERR_BAD_REQUEST")") || content.contains(R"("code":"ERR_BAD_RESPONSE")"));
}

}  // namespace

bool is_uncaught_error(const http::ResponseHead& head, std::string_view body) {
    if (head.status < 400 || head.status == 401 || head.status == 403) return false;
    if (!head.fields.find("Retry-After").value_or("").empty()) return false;
    std::string decoded;
    std::optional<std::string_view> content;
    if (!body.empty() || head.fields.find("Content-Length") == "0") {
        if (const auto readable = http::readable_content(head.fields, body, decoded)) content = *readable;
    }
    return is_express_error_page(head.fields, content) || (content && is_fastify_axios_error(*content));
}

}  // namespace oncegate::core
