#include "proxy/filters/max_forwards.hpp"

#include "base/text/ascii.hpp"

namespace oncegate::proxy {

namespace {

bool is_sensitive_header(std::string_view name) {
    return base::iequals(name, "Authorization") || base::iequals(name, "Proxy-Authorization") ||
           base::iequals(name, "Cookie") || base::iequals(name, "Idempotency-Key");
}

std::string trace_response_body(const http::RequestHead& head) {
    std::string out = head.method;
    out.append(" ").append(head.target);
    out.append(" HTTP/").append(http::version_number(head.version)).append("\r\n");
    for (const auto& [name, value] : head.fields) {
        if (!is_sensitive_header(name)) out.append(name).append(": ").append(value).append("\r\n");
    }
    return out.append("\r\n");
}

}  // namespace

bool max_forwards_exhausted(const http::RequestHead& head) {
    if (head.method != "OPTIONS" && head.method != "TRACE") return false;
    return base::parse_integer<unsigned>(head.fields.find("Max-Forwards").value_or("")) == 0U;
}

Task<void> respond_as_final_recipient(Downstream& client) {
    auto head = http::response_head(200);
    std::string body;
    if (client.request().method == "TRACE") {
        head.fields.add("Content-Type", "message/http");
        body = trace_response_body(client.request());
    }
    co_await client.send(std::move(head), body);
}

}  // namespace oncegate::proxy
