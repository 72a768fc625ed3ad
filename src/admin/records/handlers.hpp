#pragma once
// What operators do with records: find them, look at them, and mend what nobody else can. Shapes of requests and
// answers: config/README.md.

#include "admin/api/request.hpp"
#include "admin/api/response.hpp"
#include "async/task.hpp"

namespace oncegate::admin {

Task<Answer> list_records(const Call& call);
Task<Answer> show_record(const Call& call);
/// By route, scope and key.
Task<Answer> look_up_record(const Call& call);

// Changes. Each is written into the program's log, whatever comes of it (audit.hpp).

/// Takes a record away: its key is free.
Task<Answer> release_record(const Call& call);
/// Gives a record whose outcome nobody knew the response that the caller has found out.
Task<Answer> resolve_record(const Call& call);
/// Has a request that is kept beside its record sent again, from now on and as often as at first.
Task<Answer> redeliver_record(const Call& call);
/// Takes away every record of one scope, but for those in flight.
Task<Answer> erase_scope(const Call& call);

}  // namespace oncegate::admin
