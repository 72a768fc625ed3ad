#pragma once
// Templates that render proxy errors in the error format of the upstream API (the `errors` policy option). A template
// replaces only the body and Content-Type of the problem document.

#include <map>
#include <string>
#include <string_view>

#include "base/result.hpp"
#include "core/policy/problem.hpp"

namespace oncegate::core {

struct ErrorTemplate {
    std::string content_type = "application/json";
    std::string body;  ///< May contain the placeholders {code}, {detail} and {status}.

    friend bool operator==(const ErrorTemplate&, const ErrorTemplate&) = default;
};

/// The custom template for each kind of error. An error without a template is rendered as RFC 9457 problem details.
using ErrorTemplates = std::map<ProblemKind, ErrorTemplate>;

/// Checks that the body is not empty, has only known placeholders, and renders as JSON if its content type is JSON.
Result<void, Error> validate_template(const ErrorTemplate& error_template);

/// Checks the syntax of a media type (RFC 9110, section 8.3.1). The caller prefixes the error message with `text`.
Result<void, Error> validate_media_type(std::string_view text);

/// Returns true if this kind of error can occur after a request has matched a route. Only such errors can have a custom
/// template, because templates are configured per route.
bool has_route(ProblemKind kind);

/// Renders a problem with its template, or as a problem document in `format` if it has none. Placeholder values are
/// escaped for JSON, XML and HTML content types, and inserted unchanged for all others.
ProblemResponse render(const Problem& problem, std::string_view policy_page, const ErrorTemplates& templates,
                       ErrorFormat format = ErrorFormat::problem);

}  // namespace oncegate::core
