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

/// The maximum number of rows scanned for one page, which takes a few milliseconds.
constexpr std::int64_t rows_per_page = 2000;

/// The start position of a page. The cursor holds the sort key (rowid or ID) of the last row scanned, so it stays valid
/// if that row is deleted.
struct RowCursor {
    std::int64_t before_rowid = std::numeric_limits<std::int64_t>::max();
    RecordId after_id{};
    RecordId last_id{};
};

RowCursor parse_row_cursor(const ListRecords& command) {
    RowCursor position;
    const std::string_view cursor = command.cursor;
    if (command.id_prefix.empty()) {
        std::from_chars(cursor.data(), cursor.data() + cursor.size(), position.before_rowid);
        return position;
    }
    position.last_id.fill(0xFF);
    std::copy(command.id_prefix.begin(), command.id_prefix.end(), position.after_id.begin());
    std::copy(command.id_prefix.begin(), command.id_prefix.end(), position.last_id.begin());
    for (std::size_t i = 0; i < position.after_id.size() && 2 * i + 2 <= cursor.size(); ++i)
        std::from_chars(cursor.data() + 2 * i, cursor.data() + 2 * i + 2, position.after_id[i], 16);
    return position;
}

}  // namespace

StoreResult<SqliteListing> SqliteListing::prepare(SqliteConnection& connection) {
    SqliteListing listing(connection);
    const std::string select = "SELECT " + std::string(row_columns) + " FROM records WHERE ";
    const auto prepared = connection.prepare_all({
        // No index orders records by time, but a listing that ends at a route's last use can skip the newer rows.
        {&listing.by_age_, select + "rowid < min(?1, coalesce((SELECT max(last_rowid) + 1 FROM route_settings"
                                    " WHERE last_used_ms = ?3 - 1), ?1)) ORDER BY rowid DESC LIMIT ?2"},
        {&listing.open_by_age_, select + "state < 2 AND (state < 2) = 1 AND rowid < ?1 ORDER BY rowid DESC LIMIT ?2"},
        {&listing.by_id_, select + "id > ?1 AND id <= ?3 ORDER BY id LIMIT ?2"},
        {&listing.head_, "SELECT head FROM records WHERE rowid = ?1"},
    });
    if (!prepared) return prepared.error();
    return listing;
}

StoreResult<ListRecords::Page> SqliteListing::page(const ListRecords& command, std::int64_t now_ms) {
    const auto position = parse_row_cursor(command);
    const bool by_id = !command.id_prefix.empty();
    const bool is_open_only = !command.matches_state(core::State::completed) &&
                              !command.matches_state(core::State::not_replayable) &&
                              !command.matches_state(core::State::tombstone);
    auto& by_age = is_open_only ? open_by_age_ : by_age_;
    auto& rows = by_id ? by_id_ : by_age;
    const StatementUse use(rows);
    rows.bind(2, rows_per_page);
    if (by_id) {
        rows.bind(1, position.after_id);
        rows.bind(3, position.last_id);
    } else {
        rows.bind(1, position.before_rowid);
        if (!is_open_only) rows.bind(3, command.created_until_ms);
    }
    ListRecords::Page page;
    std::int64_t scanned = 0;
    int code = SQLITE_ROW;
    while (page.records.size() < command.limit && (code = rows.step()) == SQLITE_ROW) {
        const auto row = read_row(rows);
        ++scanned;
        page.next = by_id ? base::to_hex(row.id) : std::to_string(row.rowid);
        auto record = read_if_matching(command, row, now_ms);
        if (!record) return record.error();
        if (*record) page.records.push_back(std::move(**record));
    }
    if (code != SQLITE_ROW && code != SQLITE_DONE) return connection_->error(code);
    const bool is_last = code == SQLITE_DONE && scanned < rows_per_page;
    if (is_last) page.next.clear();
    return page;
}

StoreResult<std::optional<Record>> SqliteListing::read_if_matching(const ListRecords& command, const SqliteRow& row,
                                                                   std::int64_t now_ms) {
    const auto state =
        command.listed_state(effective_state(row.record, now_ms), row.record.route, row.record.created_ms);
    if (!state) return std::optional<Record>();
    auto record = make_record(row.id, row.record, *state);
    if (!record) return std::optional<Record>();
    record->now_ms = now_ms;
    if (*state != core::State::completed || !command.with_response_heads) return record;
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
