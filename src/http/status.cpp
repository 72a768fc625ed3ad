#include "http/status.hpp"

#include <boost/beast/http/status.hpp>
#include <ostream>  // Boost.Beast's status.hpp uses <ostream> without including it.

namespace oncegate::http {

std::string_view reason_phrase(int status) {
    // Override some of Boost.Beast's reason phrases, because its table predates RFC 9110, varies between Boost versions
    // and includes unregistered status codes.
    switch (status) {
        case 103: return "Early Hints";
        case 413: return "Content Too Large";
        case 422: return "Unprocessable Content";
        case 425: return "Too Early";
        case 418:
        case 444:
        case 499:
        case 599: return "Unknown";
        default: break;
    }
    const auto known = boost::beast::http::int_to_status(static_cast<unsigned>(status));
    if (known == boost::beast::http::status::unknown) return "Unknown";
    return boost::beast::http::obsolete_reason(known);
}

}  // namespace oncegate::http
