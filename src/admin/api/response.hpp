#pragma once
// What an endpoint answers, and the answers that many share.

#include <string>
#include <string_view>

#include <boost/json/object.hpp>
#include "http/message.hpp"
#include "store/operation.hpp"

namespace oncegate::admin {

struct Response {
    int status = 200;
    std::string content_type = "text/plain; charset=utf-8";
    std::string body{};
    http::Fields fields{};  ///< beside those that every answer has
};

/// Returns a JSON response. `text` is already serialized.
Response json_text_response(std::string text);
Response json_response(const boost::json::object& body, int status = 200);

/// Returns a problem document (RFC 9457) with a human-readable `detail` and additional header `fields`.
Response problem(int status, std::string_view detail, http::Fields fields = {});

/// Reports a store error, including its detail: 503 if a retry can succeed, otherwise 500. Only for operators.
Response problem(const store::StoreError& error);

}  // namespace oncegate::admin
