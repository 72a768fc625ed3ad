#include "admin/records/supplied_response.hpp"

#include <utility>

#include "base/text/ascii.hpp"
#include "base/text/base64.hpp"
#include "core/policy/problem.hpp"
#include "http/routing/rewrite.hpp"
#include "proxy/date.hpp"

namespace oncegate::admin {

namespace json = boost::json;

namespace {

/// No head that is larger gets through to every client.
constexpr std::size_t fields_bytes_max = 64U << 10;

constexpr std::string_view fields_wanted =
    "\"headers\" must be an array of [name, value] pairs, or an object, that HTTP can carry.";

bool is_field_value(std::string_view text) {
    for (const char c : text) {
        const auto byte = static_cast<unsigned char>(c);
        if ((byte < 0x20 && c != '\t') || byte == 0x7F) return false;
    }
    return true;
}

/// False when HTTP cannot carry it.
bool add_field(http::Fields& fields, std::string_view name, const json::value& value) {
    if (!value.is_string()) return false;
    const auto text = view_of(value.get_string());
    if (!base::is_token(name) || !is_field_value(text)) return false;
    fields.add(name, base::trim_ows(text));
    return true;
}

bool add_pair(http::Fields& fields, const json::value& pair) {
    const auto* both = pair.if_array();
    if (both == nullptr || both->size() != 2 || !both->front().is_string()) return false;
    return add_field(fields, view_of(both->front().get_string()), both->back());
}

http::Fields read_fields(Members& members) {
    http::Fields fields;
    const auto* given = members.take("headers");
    if (given == nullptr) return fields;
    bool fine = given->is_structured();
    if (const auto* pairs = given->if_array()) {
        for (const auto& pair : *pairs) fine = fine && add_pair(fields, pair);
    }
    if (const auto* named = given->if_object()) {
        for (const auto& one : *named)
            fine = fine && add_field(fields, {one.key().data(), one.key().size()}, one.value());
    }
    if (!fine) members.complain(fields_wanted);
    if (fields.memory_bytes() > fields_bytes_max) members.complain("\"headers\" are longer than 64 KiB.");
    return fields;
}

std::string read_body(Members& members) {
    const auto* encoded = members.take("body");
    const auto* text = members.take("body_text");
    if (encoded != nullptr && text != nullptr) members.complain("Send \"body\" or \"body_text\", not both.");
    if (text != nullptr && text->is_string()) return std::string(view_of(text->get_string()));
    if (text != nullptr) members.complain("\"body_text\" must be a string.");
    if (encoded == nullptr) return {};
    if (encoded->is_string()) {
        if (auto bytes = base::decode_base64(view_of(encoded->get_string()))) return std::move(*bytes);
    }
    members.complain("\"body\" must be base64; a text can be sent as \"body_text\".");
    return {};
}

int read_status(Members& members) {
    const auto* given = members.take("status");
    if (given != nullptr && given->is_int64() && given->get_int64() >= 200 && given->get_int64() <= 599)
        return static_cast<int>(given->get_int64());
    members.complain("\"status\" is needed: that of a final response, 200 to 599.");
    return 0;
}

}  // namespace

Stated read_response(Members& members) {
    http::ResponseHead received;
    received.status = read_status(members);
    received.reason = http::reason_phrase(received.status);
    received.fields = read_fields(members);
    Stated stated;
    stated.dated = received.fields.contains("Date");
    auto head = http::for_client(received, proxy::http_date_now());
    auto response = std::make_shared<core::StoredResponse>();
    response->status = head.status;
    response->reason = std::move(head.reason);
    response->fields = std::move(head.fields);
    response->body = read_body(members);
    response->body_bytes = response->body.size();
    const bool bodiless = head.status == 204 || head.status == 304;
    if (bodiless && !response->body.empty())
        members.complain("A response with status " + std::to_string(head.status) + " has no body.");
    stated.response = std::move(response);
    return stated;
}

}  // namespace oncegate::admin
