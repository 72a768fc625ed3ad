#include "store/sqlite/listing.hpp"

#include <algorithm>
#include <charconv>
#include <limits>
#include <string>
#include <string_view>
#include <utility>

#include "store/record_codec.hpp"

namespace oncegate::store {
namespace {

/// Some milliseconds' work.
constexpr std::int64_t rows_a_page = 2000;

/// Where a page begins. A cursor is the place of the last record that was looked at: its rowid, or its id where the
/// walk goes by ids, because the record itself may be gone by then.
struct RowCursor {
    std::int64_t before_rowid = std::numeric_limits<std::int64_t>::max();
    RecordId behind_id{};
    RecordId last_id{};
};

RowCursor parse_row_cursor(const ListRecords& command) {
    RowCursor place;
    const std::string_view cursor = command.cursor;
    if (command.beginning.empty()) {
        std::from_chars(cursor.data(), cursor.data() + cursor.size(), place.before_rowid);
        return place;
    }
    place.last_id.fill(0xFF);
    std::copy(command.beginning.begin(), command.beginning.end(), place.behind_id.begin());
    std::copy(command.beginning.begin(), command.beginning.end(), place.last_id.begin());
    for (std::size_t i = 0; i < place.behind_id.size() && 2 * i + 2 <= cursor.size(); ++i)
        std::from_chars(cursor.data() + 2 * i, cursor.data() + 2 * i + 2, place.behind_id[i], 16);
    return place;
}

}  // namespace

StoreResult<SqliteListing> SqliteListing::prepare(SqliteConnection& connection) {
    SqliteListing listing(connection);
    const std::string select = "SELECT " + std::string(row_columns) + " FROM records WHERE ";
    const auto prepared = connection.prepare_all({
        {&listing.by_age_, select + "rowid < ?1 ORDER BY rowid DESC LIMIT ?2"},
        {&listing.by_id_, select + "id > ?1 AND id <= ?3 ORDER BY id LIMIT ?2"},
        {&listing.head_, "SELECT head FROM records WHERE rowid = ?1"},
    });
    if (!prepared) return prepared.error();
    return listing;
}

StoreResult<ListRecords::Page> SqliteListing::page(const ListRecords& command, std::int64_t now_ms) {
    const auto place = parse_row_cursor(command);
    const bool by_id = !command.beginning.empty();
    auto& rows = by_id ? by_id_ : by_age_;
    const StatementUse use(rows);
    rows.bind(2, rows_a_page);
    if (by_id) {
        rows.bind(1, place.behind_id);
        rows.bind(3, place.last_id);
    } else {
        rows.bind(1, place.before_rowid);
    }
    ListRecords::Page page;
    std::int64_t looked_at = 0;
    int code = SQLITE_ROW;
    while (page.records.size() < command.limit && (code = rows.step()) == SQLITE_ROW) {
        const auto row = read_row(rows);
        ++looked_at;
        page.next = by_id ? base::to_hex(row.id) : std::to_string(row.rowid);
        auto record = wanted(command, row, now_ms);
        if (!record) return record.error();
        if (*record) page.records.push_back(std::move(**record));
    }
    if (code != SQLITE_ROW && code != SQLITE_DONE) return connection_->error(code);
    const bool is_last = code == SQLITE_DONE && looked_at < rows_a_page;
    if (is_last) page.next.clear();
    return page;
}

StoreResult<std::optional<Record>> SqliteListing::wanted(const ListRecords& command, const SqliteRow& row,
                                                         std::int64_t now_ms) {
    const auto state = effective_state(row.record, now_ms);
    const bool fits = state && command.wants(*state) && (command.route.empty() || row.record.route == command.route);
    if (!fits) return std::optional<Record>();
    auto record = record_of(row.id, row.record, *state);
    if (!record) return std::optional<Record>();
    record->now_ms = now_ms;
    if (*state != core::State::completed) return record;
    const StatementUse use(head_, row.rowid);
    if (const int code = head_.step(); code != SQLITE_ROW) return connection_->error(code);
    if (auto response = decode_head(head_.bytes(0))) {
        response->chunks = row.chunks;
        response->body_bytes = row.body_bytes;
        record->response = std::make_shared<const core::StoredResponse>(std::move(*response));
    }
    return record;
}

}  // namespace oncegate::store
