#pragma once
// The response type of admin endpoints, and helpers for JSON and error responses.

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
    http::Fields fields{};  ///< sent in addition to the headers common to all admin responses
};

/// Returns a JSON response. `text` is already serialized.
Response json_text_response(std::string text);
Response json_response(const boost::json::object& body, int status = 200);

/// Returns a problem document (RFC 9457) with a human-readable `detail` and additional header `fields`.
Response problem(int status, std::string_view detail, http::Fields fields = {});

/// Converts a store error to a 503 response if a retry can succeed, and otherwise to a 500. The response includes the
/// store's error message, so it must be sent only to operators.
Response problem(const store::StoreError& error);

}  // namespace oncegate::admin
