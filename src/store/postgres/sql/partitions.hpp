#pragma once
// Which generation of records lies in which slot (pure). New keys go into the current generation; the older ones are
// looked through before. ARCHITECTURE.md, "Generations", says why and what must hold.

#include <cstdint>
#include <optional>
#include <vector>

namespace oncegate::store {

/// One slot is a table of records and one of their responses.
using PgSlot = int;

/// The generations as they were at some time. `number` names that state: when it is still the greatest one in the
/// database, `current` is where new keys go and no slot beside these holds a record.
struct PgGenerations {
    std::int64_t number = 1;
    PgSlot current = 0;
    std::vector<PgSlot> older;  ///< the youngest first; empty slots are left out
    std::size_t slots = 1;

    /// A schema with one slot (databases that keep their data in trees of their own) never turns: its records are
    /// removed one by one.
    bool turns() const { return slots > 1; }

    friend bool operator==(const PgGenerations&, const PgGenerations&) = default;
};

/// A row of the table `generations`.
struct PgGenerationRow {
    PgSlot slot = 0;
    std::int64_t number = 0;  ///< 0: empty
};

/// Nothing when no slot holds a generation, which a schema that was made by its migration cannot be.
std::optional<PgGenerations> generations_of(std::vector<PgGenerationRow> rows);

}  // namespace oncegate::store
