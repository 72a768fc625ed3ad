#pragma once
// Parses a response that an upstream or an operator supplies as JSON to complete a record. It is replayed like any
// other response, so it must be valid HTTP.

#include <memory>

#include "admin/api/json_body.hpp"
#include "core/record/record.hpp"

namespace oncegate::admin {

struct SuppliedResponse {
    /// The body is always inline, so that it is written atomically. Separate chunks could interleave with those of an
    /// HTTP response that the same attempt is recording concurrently.
    std::shared_ptr<const core::StoredResponse> response;
    bool has_date = true;  ///< false if the proxy added the Date header
};

/// Reads the members `status`, `headers`, and either `body` (base64) or `body_text`. Hop-by-hop and framing fields are
/// removed, as for any upstream response. Validation errors are recorded in `body`.
SuppliedResponse read_response(JsonBody& body);

}  // namespace oncegate::admin
