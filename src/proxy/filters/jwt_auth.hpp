#pragma once
// The token that `scope: jwt:CLAIM` reads, taken from the request and verified (R36). What it says counts only after
// that.

#include <boost/json/object.hpp>
#include <optional>

#include "proxy/rejection.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::proxy {

struct JwtResult {
    std::optional<Rejection> refusal;           ///< the request carries a token that is not good
    std::optional<boost::json::object> claims;  ///< of a verified one
};

/// The claims of the verified token; neither, when the request carries none or its route verifies none. No I/O.
JwtResult read_token(const RequestContext& request);

}  // namespace oncegate::proxy
