#pragma once
// A response that somebody states as JSON instead of giving it over HTTP: an upstream that settles its own attempt, an
// operator who has found out what happened. It will be replayed like any other, so it must be one that HTTP can carry.

#include <memory>

#include "admin/api/json_body.hpp"
#include "core/record/record.hpp"

namespace oncegate::admin {

struct SuppliedResponse {
    /// With the whole body, however large: in one piece it is recorded at once or not at all, while pieces could be
    /// mixed with those of the same attempt's answer that comes over HTTP meanwhile.
    std::shared_ptr<const core::StoredResponse> response;
    bool has_date = true;  ///< it came with a Date of its own; else one was added
};

/// Takes `status`, `headers` and `body` (base64) or `body_text`. Fields that belong to one connection or frame a body
/// are left out, as from any answer of an upstream. What is wrong is noted in `members`.
SuppliedResponse read_response(JsonBody& body);

}  // namespace oncegate::admin
