#pragma once
// Decides how a 307 or 308 response affects a key. A redirect that only corrects the URL precedes any effect, and
// releases the key. Any other may be sent after the effect, so it is kept as the key's record, and the new target uses
// the next record ID.

#include "core/policy/policy.hpp"
#include "core/record/record.hpp"

namespace oncegate::core {

/// Returns true for a 307 or 308 whose Location differs from the target of `request` in more than the slashes, scheme
/// and host. Returns false if the policy's fingerprint cannot tell the two targets apart.
bool redirects_elsewhere(const Policy& policy, const http::RequestHead& request, const http::ResponseHead& response);

/// Returns true if `record` holds a redirect after which a request for another target may use the key.
bool is_kept_redirect(const Policy& policy, const Record& record);

/// Returns the ID under which the redirect that a request with `fingerprint` received for the key `id` is stored, if it
/// released the key. The result keeps the scope prefix, so that erasing the scope also erases the redirect.
RecordId redirect_id(RecordId id, const base::Digest& fingerprint);

/// Returns the ID that the key has for the target of the kept redirect with `id`.
inline RecordId next_target_id(const RecordId& id) { return redirect_id(id, {}); }

}  // namespace oncegate::core
