#pragma once
// A row of the record table as it is read, without its response: what every statement gets that begins with
// row_columns.

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <string_view>

#include "store/sqlite/connection.hpp"
#include "store/transitions.hpp"

namespace oncegate::store {

/// The columns to select from `records`; behind them a statement may have more of its own.
extern const std::string_view row_columns;
inline constexpr int row_columns_count = 19;

struct SqliteRow {
    std::int64_t rowid = 0;
    RecordId id{};
    StoredRecord record;
    std::uint32_t chunks = 0;
    std::uint64_t body_bytes = 0;
};

SqliteRow read_row(const SqliteStatement& statement);

/// An id or a token from a column of bytes.
template <std::size_t size>
void copy_into(std::array<std::uint8_t, size>& to, std::string_view bytes) {
    std::transform(bytes.begin(), bytes.begin() + static_cast<std::ptrdiff_t>(std::min(size, bytes.size())), to.begin(),
                   [](char byte) { return static_cast<std::uint8_t>(byte); });
}

}  // namespace oncegate::store
