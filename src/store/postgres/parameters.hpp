#pragma once
// Binds claims and completions to their statements. One operation uses the single-row statement, which is cheaper.
// Several use a batch statement and must be sorted by ID.

#include <vector>

#include "store/operation.hpp"
#include "store/postgres/client/query.hpp"

namespace oncegate::store {

/// `in_partition` selects the batch statement for Citus.
PgQuery claim_query(const std::vector<const TryClaim*>& claims, bool in_partition = false);
PgQuery complete_query(const std::vector<const Complete*>& completions, bool in_partition = false);

/// Appends statements after which a successful commit proves that the synchronous standbys have everything that the
/// preceding statements read about the record `id`. A read alone does not prove that: a commit becomes visible without
/// their confirmation if its session is cancelled or terminated, or if the server restarts.
void add_replication_check(const RecordId& id, std::vector<PgQuery>& queries);

}  // namespace oncegate::store
