#include "cli/explain_request.hpp"

#include <fmt/format.h>

#include "codec/http1/parser.hpp"
#include "http/target.hpp"

namespace oncegate::cli {

Result<http::RequestHead, Error> make_explain_request(const std::string& method, const std::string& url,
                                                      const std::vector<std::string>& headers) {
    std::string target = url;
    std::string host = "localhost";
    if (const auto scheme = url.find("://"); scheme != std::string::npos && url.find('/') > scheme) {
        if (!http::target_authority(url)) return Error{"the URL must begin with http://, https:// or /"};
        const auto path = url.find_first_of("/?#", scheme + 3);
        host = url.substr(scheme + 3, path - scheme - 3);
        target = path == std::string::npos ? "/" : url.substr(path);
        if (target.front() != '/') target.insert(0, "/");
    }
    target.resize(std::min(target.size(), target.find('#')));  // HTTP clients do not send the URL's #fragment.

    std::string lines;
    bool has_host = false;
    for (const auto& header : headers) {
        if (header.find_first_of("\r\n") != std::string::npos) return Error{"a header must not contain a line break"};
        has_host = has_host || base::iequals(header.substr(0, header.find(':')), "host");
        lines += header + "\r\n";
    }
    if (!has_host) lines = fmt::format("Host: {}\r\n{}", host, lines);
    const auto raw = fmt::format("{} {} HTTP/1.1\r\n{}\r\n", method, target, lines);
    codec::http1::Parser<true> parser(raw.size());
    const auto size = parser.parse_head(raw);
    if (!size) return Error{std::string(size.error().detail)};
    if (*size != raw.size()) return Error{"a header must not be empty"};
    return std::move(parser.head());
}

}  // namespace oncegate::cli
