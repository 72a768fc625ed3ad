#pragma once
// Parses a response that an upstream or an operator supplies as JSON to complete a record. It is replayed like any
// other response, so it must be valid HTTP.

#include <memory>

#include "admin/api/json_body.hpp"
#include "core/record/record.hpp"

namespace oncegate::admin {

struct SuppliedResponse {
    /// The parsed response. Its body is always stored in the record itself, in one atomic write. If it were stored in
    /// chunks, they could mix with chunks that the proxy is writing for the same attempt's HTTP response.
    std::shared_ptr<const core::StoredResponse> response;
    bool has_date = true;  ///< False if the proxy added the Date header.
};

/// Reads the members `status`, `headers`, and either `body` (base64) or `body_text`. Hop-by-hop and framing fields are
/// removed, as for any upstream response. Validation errors are recorded in `body`.
SuppliedResponse read_response(JsonBody& body);

/// Works like read_response(), but also rejects a body that is declared as JSON and is malformed. An operator writes
/// the response by hand and cannot correct it afterwards.
SuppliedResponse read_resolution(JsonBody& body);

}  // namespace oncegate::admin
