#include "codec/http1/validate.hpp"

#include <algorithm>

#include "base/text/hex.hpp"
#include "http/authority.hpp"
#include "http/field_list.hpp"
#include "http/target.hpp"

namespace oncegate::codec::http1 {

namespace {

constexpr std::size_t max_target_bytes = 16U << 10;

Result<void, StreamError> validate_target_form(const http::RequestHead& head) {
    if (head.method == "CONNECT") {
        if (http::is_host_and_port(head.target, http::PortRule::required)) return {};
        return malformed("The target of a CONNECT request must have the form host:port.");
    }
    if (head.target == "*") {
        if (head.method == "OPTIONS") return {};
        return malformed("The request target * is allowed only with the OPTIONS method.");
    }
    if (!head.target.starts_with('/')) {
        const auto authority = http::target_authority(head.target);
        if (!authority) return malformed("The request target must be an absolute path or an http or https URI.");
        if (!http::is_host_and_port(*authority, http::PortRule::optional)) {
            return malformed("The request target must contain a valid host and an optional port.");
        }
    }
    const auto path = http::split_target(head.target).path;
    for (auto pos = path.find('%'); pos != std::string_view::npos; pos = path.find('%', pos + 3)) {
        const auto digits = path.substr(pos + 1, 2);
        if (base::hex_byte(digits) < 0) {
            return malformed("Each % in the request path must be followed by two hexadecimal digits.");
        }
    }
    return {};
}

StreamError unsupported_codings(std::string_view codings) {
    bool well_formed = true;
    bool ends_with_chunked = false;
    http::for_each_element(codings, [&](std::string_view coding) {
        well_formed = well_formed && base::is_token(coding) && !ends_with_chunked;
        ends_with_chunked = base::iequals(coding, "chunked");
    });
    if (well_formed && ends_with_chunked) return malformed("Only the chunked transfer coding is supported.", 501);
    return malformed("Transfer-Encoding must be exactly \"chunked\".");
}

}  // namespace

Result<void, StreamError> validate_target(const http::RequestHead& head) {
    if (head.target.size() > max_target_bytes) return malformed("The request target is longer than 16 KiB.", 414);
    if (std::ranges::any_of(head.target, [](unsigned char c) { return c == '#' || c >= 0x7F; })) {
        return malformed("The request target must not contain a fragment or non-ASCII characters.");
    }
    if (const auto form = validate_target_form(head); !form) return form;
    const auto host = head.fields.find("Host");
    if (!host && head.version == http::HttpVersion::http10) return {};
    if (!host) return malformed("The Host header is required in HTTP/1.1 requests.");
    if (head.fields.count("Host") > 1) return malformed("The request must not have more than one Host header.");
    if (!http::is_host_and_port(*host, http::PortRule::optional))
        return malformed("The Host header must contain a valid host and an optional port.");
    return {};
}

Result<void, StreamError> validate_framing(http::HttpVersion version, const http::Fields& fields) {
    const auto length = fields.find("Content-Length");
    if (const auto codings = fields.combined("Transfer-Encoding")) {
        if (length) return malformed("A message must not have both Transfer-Encoding and Content-Length.");
        if (version == http::HttpVersion::http10)
            return malformed("Transfer-Encoding is not allowed in HTTP/1.0. Use Content-Length instead.");
        if (!base::iequals(*codings, "chunked")) return unsupported_codings(*codings);
    } else if (length && (fields.count("Content-Length") > 1 || !std::ranges::all_of(*length, base::is_digit))) {
        return malformed("Content-Length must be a single decimal number.");
    }
    return {};
}

bool keeps_alive(http::HttpVersion version, const http::Fields& fields) {
    bool close = false;
    bool keep_alive = version == http::HttpVersion::http11;
    for (const auto field : fields) {
        if (!base::iequals(field.name, "Connection")) continue;
        http::for_each_element(field.value, [&](std::string_view option) {
            close = close || base::iequals(option, "close");
            keep_alive = keep_alive || base::iequals(option, "keep-alive");
        });
    }
    return keep_alive && !close;
}

}  // namespace oncegate::codec::http1
