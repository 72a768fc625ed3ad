#include "codec/http1/validate.hpp"

#include <algorithm>

#include "http/field_list.hpp"

namespace oncegate::codec::http1 {

namespace {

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
