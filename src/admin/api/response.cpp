#include "admin/api/response.hpp"

#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <utility>

#include "core/policy/problem.hpp"

namespace oncegate::admin {

namespace json = boost::json;
using store::StoreError;

Answer json_answer(std::string text) {
    Answer answer;
    answer.content_type = "application/json";
    answer.body = std::move(text);
    return answer;
}

Answer problem(int status, std::string_view detail) {
    Answer answer;
    answer.status = status;
    answer.content_type = "application/problem+json";
    answer.body =
        json::serialize(json::object{{"title", http::reason_phrase(status)}, {"status", status}, {"detail", detail}});
    return answer;
}

Answer problem(const StoreError& fault) {
    std::string detail = "The store: ";
    detail.append(fault.detail).append(".");
    if (fault.kind == StoreError::Kind::unreadable || fault.kind == StoreError::Kind::refused)
        return problem(500, detail);
    if (fault.certainty == StoreError::Certainty::uncertain)
        detail.append(" It is not known whether it did what was asked: look, and ask again.");
    auto answer = problem(503, detail);
    answer.fields.add("Retry-After", "1");
    return answer;
}

}  // namespace oncegate::admin
