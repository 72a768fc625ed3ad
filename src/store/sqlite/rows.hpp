#pragma once
// Decodes rows of the SQLite record table, without their responses.

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <string_view>

#include "store/sqlite/connection.hpp"
#include "store/transitions.hpp"

namespace oncegate::store {

/// The select list that read_row() expects. A statement may append further columns.
extern const std::string_view row_columns;
inline constexpr int row_columns_count = 20;

struct SqliteRow {
    std::int64_t rowid = 0;
    RecordId id{};
    StoredRecord record;
    std::uint32_t chunks = 0;
    std::uint64_t body_bytes = 0;
};

SqliteRow read_row(const SqliteStatement& statement);

/// Copies the value of a blob column into a fixed-size ID or token.
template <std::size_t size>
void copy_into(std::array<std::uint8_t, size>& to, std::string_view bytes) {
    std::transform(bytes.begin(), bytes.begin() + static_cast<std::ptrdiff_t>(std::min(size, bytes.size())), to.begin(),
                   [](char byte) { return static_cast<std::uint8_t>(byte); });
}

}  // namespace oncegate::store
