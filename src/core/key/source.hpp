#pragma once
// The places of a request where a key can lie: header fields, query parameters, members of a JSON body, form fields.

#include <string>
#include <string_view>

#include "core/policy/policy.hpp"
#include "http/message.hpp"

namespace oncegate::core {

/// What is found at one place.
struct ExtractedKey {
    enum class Kind : std::uint8_t {
        absent,
        not_json,    ///< absent: the content is no JSON that could be read
        not_string,  ///< absent: there is something else
        repeated,    ///< twice or more, which is a fault even when all are alike
        found,
    };
    Kind kind = Kind::absent;
    std::string text;  ///< decoded as its place has it; of a header field, the bytes of its line

    bool is_absent() const { return kind != Kind::repeated && kind != Kind::found; }
};

/// `content`: the whole body, whose Content-Type says whether it is a form. JSON is what parses as JSON, whatever its
/// Content-Type: senders of webhooks are careless with it. Trailers are no place: `head` has none of them.
ExtractedKey extract(const KeyLocation& location, const http::RequestHead& head, std::string_view content);

/// Whether the body of a request with CloudEvents attributes in its head is the event's data (binary mode) and not the
/// event itself (HTTP binding 1.0.2 §3).
bool content_is_event_data(const http::RequestHead& head);

}  // namespace oncegate::core
