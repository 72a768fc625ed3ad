#include "store/postgres/listing.hpp"

#include <algorithm>
#include <charconv>
#include <string>
#include <string_view>
#include <utility>

#include "store/postgres/sql/parameters.hpp"
#include "store/postgres/sql/rows.hpp"
#include "store/record_codec.hpp"

namespace oncegate::store {
namespace {

/// Limits on the work for one ListRecords command. Claims use the same connection and wait until the command ends.
constexpr int list_queries_max = 8;
constexpr std::int64_t pages_per_query = 4096;
constexpr std::int64_t rows_per_query = 1000;

/// A listing position, encoded as `PARTITION` or `PARTITION/KEY`. If the partition is no longer in use, the listing
/// restarts at the current partition.
struct PartitionCursor {
    PartitionId partition = 0;
    std::string last_key;  ///< the ID or ctid of the last row scanned, or empty at the start of the partition
};

PartitionCursor parse_partition_cursor(std::string_view cursor, const std::vector<PartitionId>& partitions) {
    PartitionCursor position{partitions.front(), {}};
    const auto slash = std::min(cursor.find('/'), cursor.size());
    PartitionId partition = -1;
    const auto number = cursor.substr(0, slash);
    std::from_chars(number.data(), number.data() + number.size(), partition);
    if (std::find(partitions.begin(), partitions.end(), partition) == partitions.end()) return position;
    position.partition = partition;
    if (slash < cursor.size()) position.last_key = cursor.substr(slash + 1);
    return position;
}

/// Advances `position` to the next partition. Returns false if there is none.
bool next_partition(PartitionCursor& position, const std::vector<PartitionId>& partitions) {
    auto next = std::find(partitions.begin(), partitions.end(), position.partition);
    if (next != partitions.end()) ++next;
    if (next == partitions.end()) return false;
    position = PartitionCursor{*next, {}};
    return true;
}

std::string format_cursor(const PartitionCursor& position) {
    auto text = std::to_string(position.partition);
    if (!position.last_key.empty()) text.append("/").append(position.last_key);
    return text;
}

/// Returns the page number of a ctid such as "(17,4)".
std::int64_t parse_ctid_page(std::string_view ctid) {
    std::int64_t page = 0;
    if (ctid.starts_with("(")) std::from_chars(ctid.data() + 1, ctid.data() + ctid.size(), page);
    return page;
}

std::string id_to_hex(const RecordId& id) { return base::to_hex(id); }

RecordId id_from_hex(std::string_view hex) {
    RecordId id{};
    for (std::size_t i = 0; i < id.size() && 2 * i + 2 <= hex.size(); ++i)
        std::from_chars(hex.data() + 2 * i, hex.data() + 2 * i + 2, id[i], 16);
    return id;
}

/// Returns the range of `state` column values to search for records in `states`. The range can be wider than `states`,
/// because a record becomes `unknown` or a tombstone as time passes, without any update to that column.
std::pair<std::int64_t, std::int64_t> stored_state_range(const std::vector<core::State>& states) {
    if (states.empty()) return {0, 4};
    std::pair<std::int64_t, std::int64_t> range{4, 0};
    for (const auto state : states) {
        const auto number = static_cast<std::int64_t>(state);
        const bool is_derived = state == core::State::unknown || state == core::State::tombstone;
        range.first = std::min(range.first, is_derived ? 0 : number);
        range.second = std::max(range.second, number);
    }
    return range;
}

/// Builds one page of a listing.
class Listing {
 public:
    Listing(QueryRunner& database, const PartitionSnapshot& snapshot, ListRecords command)
        : database_(database),
          snapshot_(snapshot),
          command_(std::move(command)),
          partitions_{snapshot.partitions.current} {
        partitions_.insert(partitions_.end(), snapshot.partitions.older.begin(), snapshot.partitions.older.end());
        position_ = parse_partition_cursor(command_.cursor, partitions_);
    }

    Task<StoreResult<ListRecords::Page>> run() {
        const bool by_id = !command_.id_prefix.empty() || !snapshot_.partitions.rotates();
        for (int queries = 0; queries < list_queries_max && page_.records.size() < command_.limit; ++queries) {
            auto scan = by_id ? scan_by_id() : scan_by_ctid();
            auto error = co_await std::move(scan);
            if (error) co_return std::move(*error);
            if (partition_done_ && !next_partition(position_, partitions_)) co_return std::move(page_);
            partition_done_ = false;
        }
        page_.next = format_cursor(position_);
        co_return std::move(page_);
    }

 private:
    const PartitionStatements& sql() const { return snapshot_.statements->by_partition.at(position_.partition); }

    /// Adds the row to the page if it matches the filters. Returns false, without consuming the row, if the page is
    /// full.
    bool add_row(const PgReply& reply, int row) {
        if (page_.records.size() >= command_.limit) return false;
        const auto [stored, partition, now_ms] = read_record_row(reply.rows, row);
        const auto state = effective_state(stored, now_ms);
        if (!state || !command_.matches_state(*state)) return true;
        if (!command_.route.empty() && stored.route != command_.route) return true;
        auto record = make_record(read_pg_id(reply.rows, row, record_column::id), stored, *state);
        if (!record) return true;
        record->now_ms = now_ms;
        if (*state == core::State::completed && command_.with_response_heads) record->response = read_head(reply, row);
        page_.records.push_back(std::move(*record));
        return true;
    }

    static std::shared_ptr<const core::StoredResponse> read_head(const PgReply& reply, int row) {
        auto response = decode_head(pg_bytes(reply.rows, row, record_column::head));
        if (!response) return nullptr;
        response->chunks = static_cast<std::uint32_t>(read_pg_number(reply.rows, row, record_column::chunks));
        response->body_bytes = static_cast<std::uint64_t>(read_pg_number(reply.rows, row, record_column::body_bytes));
        return std::make_shared<const core::StoredResponse>(std::move(*response));
    }

    Task<std::optional<StoreError>> scan_by_id() {
        RecordId from{};
        RecordId to{};
        to.fill(0xFF);
        std::copy(command_.id_prefix.begin(), command_.id_prefix.end(), from.begin());
        std::copy(command_.id_prefix.begin(), command_.id_prefix.end(), to.begin());
        if (!position_.last_key.empty()) from = id_from_hex(position_.last_key);
        auto query = make_query(sql().list_by_id, {from, to, rows_per_query});
        const auto reply = co_await database_.execute(std::move(query));
        if (!reply) co_return reply.error();
        const int rows = PQntuples(reply->rows.get());
        for (int row = 0; row < rows && add_row(*reply, row); ++row)
            position_.last_key = id_to_hex(read_pg_id(reply->rows, row, record_column::id));
        partition_done_ = rows < rows_per_query && page_.records.size() < command_.limit;
        co_return std::nullopt;
    }

    Task<std::optional<StoreError>> scan_by_ctid() {
        if (position_.last_key.empty()) {
            auto pages_query = make_query(sql().pages);
            const auto pages = co_await database_.execute(std::move(pages_query));
            if (!pages) co_return pages.error();
            position_.last_key = "(" + std::to_string(read_pg_number(pages->rows, 0, 0)) + ",0)";
        }
        const auto first = std::max<std::int64_t>(0, parse_ctid_page(position_.last_key) - pages_per_query);
        const auto [min_state, max_state] = stored_state_range(command_.states);
        auto query = make_query(sql().list_by_ctid, {first, PgValue::text(position_.last_key), min_state, max_state,
                                                     PgValue::text(command_.route), rows_per_query});
        const auto reply = co_await database_.execute(std::move(query));
        if (!reply) co_return reply.error();
        const int rows = PQntuples(reply->rows.get());
        int row = 0;
        for (; row < rows && add_row(*reply, row); ++row)
            position_.last_key = std::string(pg_bytes(reply->rows, row, record_column::ctid));
        if (row < rows || rows == rows_per_query) co_return std::nullopt;
        position_.last_key = "(" + std::to_string(first) + ",0)";
        partition_done_ = first == 0;
        co_return std::nullopt;
    }

    QueryRunner& database_;
    const PartitionSnapshot& snapshot_;
    ListRecords command_;
    std::vector<PartitionId> partitions_;
    PartitionCursor position_;
    ListRecords::Page page_;
    bool partition_done_ = false;
};

}  // namespace

Task<StoreResult<ListRecords::Page>> list_records(QueryRunner& database, const PartitionSnapshot& snapshot,
                                                  ListRecords command) {
    Listing listing(database, snapshot, std::move(command));
    auto task = listing.run();
    co_return co_await std::move(task);
}

}  // namespace oncegate::store
