#pragma once
// Every statement that the program sends once it serves, each with the parameters of a batch: for tests that hold all
// of them to something. A member that is added to PgStatements or PartitionStatements does not compile until it is
// listed.

#include <string>
#include <vector>

#include "store/postgres/sql/parameters.hpp"
#include "store/postgres/sql/statement_cache.hpp"

namespace oncegate::test {

/// How a statement may come to the rows of records, responses, pieces of bodies and notes.
enum class Access {
    by_index,  ///< by an index's condition, or by the place of a row that was found so
    by_pages,  ///< a walk: the pages it names, in their order (and what belongs to their rows as above)
    by_sample  ///< a survey: pages drawn by chance
};

struct DataPathStatement {
    std::string name;  ///< "claim", "complete in slot 2"
    store::PgQuery query;
    Access access = Access::by_index;
};

/// The statements of `views`' latest view, as a batch of so many operations sends them. Those that a schema of this
/// shape never needs are empty texts and left out. `views` must outlive the result.
std::vector<DataPathStatement> data_path_of(const store::StatementCache& views, std::size_t operations);

}  // namespace oncegate::test
