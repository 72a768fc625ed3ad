#include "admin/api/response.hpp"

#include <boost/json/serialize.hpp>
#include <utility>

#include <fmt/format.h>
#include "core/policy/problem.hpp"

namespace oncegate::admin {

namespace json = boost::json;
using store::StoreError;

Response json_text_response(std::string text) { return {200, "application/json", std::move(text)}; }

Response json_response(const json::object& body, int status) {
    return {status, "application/json", json::serialize(body)};
}

Response problem(int status, std::string_view detail, http::Fields fields) {
    const json::object body{{"title", http::reason_phrase(status)}, {"status", status}, {"detail", detail}};
    return {status, "application/problem+json", json::serialize(body), std::move(fields)};
}

Response problem(const StoreError& error) {
    auto detail = fmt::format("The store operation failed: {}.", error.detail);
    if (error.kind == StoreError::Kind::unreadable || error.kind == StoreError::Kind::rejected)
        return problem(500, detail);
    if (error.certainty == StoreError::Certainty::uncertain)
        detail += " It may still have been applied. Check the current state before retrying.";
    return problem(503, detail, {{"Retry-After", "1"}});
}

}  // namespace oncegate::admin
