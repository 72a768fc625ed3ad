#pragma once
// Which generation of records lies in which slot (pure). New keys go into the current generation; the older ones are
// looked through before. store/README.md says why and what must hold.

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

namespace oncegate::store {

/// One slot is a table of records and one of their responses.
using PartitionId = int;

/// The generations as they were at some time. `number` names that state: when it is still the greatest one in the
/// database, `current` is where new keys go and no slot beside these holds a record.
struct PartitionSet {
    std::int64_t number = 1;
    PartitionId current = 0;
    std::vector<PartitionId> older;  ///< the youngest first; empty slots are left out
    std::size_t slots = 1;

    /// A schema with one slot (databases that keep their data in trees of their own) never turns: its records are
    /// removed one by one.
    bool rotates() const { return slots > 1; }

    friend bool operator==(const PartitionSet&, const PartitionSet&) = default;
};

/// A row of the table `generations`.
struct PartitionRow {
    PartitionId slot = 0;
    std::int64_t number = 0;  ///< 0: empty
};

/// Nothing when no slot holds a generation, which a schema that was made by its migration cannot be.
std::optional<PartitionSet> make_partition_set(std::vector<PartitionRow> rows);

/// How many pages of a slot a survey looks at.
inline constexpr std::int64_t sample_pages = 64;

/// Where the tables are and what tells the time.
struct SchemaOptions {
    std::string schema = "oncegate";
    std::string clock_sql = "clock_timestamp()";  ///< the expression that tells the store's time
};

/// Whether requests are kept beside the records that a statement works on (StoredRequest). Most records have none, and
/// do not pay for a look at another table.
enum class WithRequest : std::uint8_t { no, yes };

}  // namespace oncegate::store
