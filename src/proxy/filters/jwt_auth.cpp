#include "proxy/filters/jwt_auth.hpp"

#include <fmt/format.h>

#include "base/jwt/verifier.hpp"

namespace oncegate::proxy {

namespace {

Rejection invalid_token(std::string_view reason) {
    auto invalid =
        rejection(core::ProblemKind::unauthorized, fmt::format("{}. The request was not forwarded.", reason));
    invalid.problem.www_authenticate = fmt::format(R"(Bearer error="invalid_token", error_description="{}")", reason);
    return invalid;
}

}  // namespace

Result<std::optional<boost::json::object>, Rejection> verify_jwt(const RequestContext& request) {
    if (!request.route.jwt) return std::nullopt;
    const auto& header = request.route.jwt->header;
    const auto& fields = request.head().fields;
    if (fields.count(header) > 1) return invalid_token(fmt::format("The request has more than one {} header", header));

    auto token = fields.find(header).value_or("");
    if (const auto scheme = token.substr(0, token.find(' ')); base::iequals(scheme, "Bearer")) {
        token = base::trim_ows(token.substr(scheme.size()));
    } else if (base::iequals(header, "Authorization") || token.empty()) {
        return std::nullopt;
    }
    const auto now = std::chrono::system_clock::to_time_t(std::chrono::system_clock::now());
    auto claims = base::verify_token(token, request.snapshot().token_rules(request.route_index), now);
    if (!claims) return invalid_token(claims.error().message);
    return std::optional(std::move(*claims));
}

}  // namespace oncegate::proxy
