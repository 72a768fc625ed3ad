#pragma once
// What an endpoint answers, and the answers that many share.

#include <string>
#include <string_view>

#include "http/message.hpp"
#include "store/operation.hpp"

namespace oncegate::admin {

struct Answer {
    int status = 200;
    std::string content_type = "text/plain; charset=utf-8";
    std::string body;
    http::Fields fields{};  ///< beside those that every answer has
};

/// `text`: JSON.
Answer json_answer(std::string text);

/// A problem document (RFC 9457). `detail` is for people: what is wrong, and what to do.
Answer problem(int status, std::string_view detail);

/// What a fault of the store means for an operator; its detail is told, for nobody else could mend it.
Answer problem(const store::StoreError& fault);

}  // namespace oncegate::admin
