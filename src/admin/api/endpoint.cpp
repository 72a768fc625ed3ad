#include "admin/api/endpoint.hpp"

#include <fmt/format.h>

#include <array>
#include <boost/json/serialize.hpp>

#include "core/policy/problem.hpp"
#include "http/form/form.hpp"
#include "http/target.hpp"

namespace oncegate::admin {

std::vector<std::pair<std::string, std::string>> query_parameters(const http::RequestHead& head) {
    std::vector<std::pair<std::string, std::string>> parameters;
    auto query = http::split_target(head.target).query;
    if (!query.empty()) query.remove_prefix(1);
    http::UrlencodedReader reader(query);
    for (http::UrlencodedPair pair; reader.next(pair);) {
        parameters.emplace_back(http::decode_urlencoded(pair.name, pair.name.size()),
                                http::decode_urlencoded(pair.value, pair.value.size()));
    }
    return parameters;
}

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

Response insufficient_role(const Operator& sender, config::AdminRole role) {
    return problem(403, fmt::format("This request needs the role '{}', but the token '{}' has the role '{}'.",
                                    base::name_of(role), sender.token_name, base::name_of(sender.role)));
}

Response problem(const StoreError& error, StoreAccess access) {
    auto detail = fmt::format("The store operation failed: {}.", error.detail);
    if (error.kind == StoreError::Kind::unreadable || error.kind == StoreError::Kind::rejected)
        return problem(500, detail);
    if (access == StoreAccess::write && error.certainty == StoreError::Certainty::uncertain)
        detail += " It may still have been applied. Check the current state before retrying.";
    return problem(503, detail, {{"Retry-After", "1"}});
}

}  // namespace oncegate::admin
