#pragma once
// Lists every SQL statement that the proxy runs after startup, with sample parameters, so that tests can check all of
// them. Adding a member to PgStatements or PartitionStatements causes a compile error until it is listed.

#include <string>
#include <vector>

#include "store/postgres/sql/parameters.hpp"
#include "store/postgres/sql/statement_cache.hpp"

namespace oncegate::test {

/// The access method that a statement may use for records, responses, chunks and invalidations.
enum class Access {
    by_index,  ///< an index condition, or the ctid of a row found through an index
    by_pages,  ///< a scan of a page range, with index lookups for related rows
    by_sample  ///< a random sample of pages
};

struct DataPathStatement {
    std::string name;  ///< for example, "claim" or "complete in partition 2"
    store::PgQuery query;
    Access access = Access::by_index;
};

/// Returns the statements of the latest snapshot in `cache`, with parameters for a batch of size `operations`. Omits
/// statements that the schema layout does not use. `cache` must outlive the result.
std::vector<DataPathStatement> data_path_statements(const store::StatementCache& cache, std::size_t operations);

}  // namespace oncegate::test
