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

/// What one command may look at: others wait for it.
constexpr int looks_max = 8;
constexpr std::int64_t pages_a_look = 4096;
constexpr std::int64_t rows_a_look = 1000;

/// From a place in a slot on: `SLOT` or `SLOT/PLACE`. A slot that is no longer there is passed over.
struct PartitionCursor {
    PartitionId slot = 0;
    std::string behind;  ///< empty: from the beginning of the walk through the slot
};

PartitionCursor parse_partition_cursor(std::string_view cursor, const std::vector<PartitionId>& slots) {
    PartitionCursor place{slots.front(), {}};
    const auto slash = std::min(cursor.find('/'), cursor.size());
    PartitionId slot = -1;
    const auto number = cursor.substr(0, slash);
    std::from_chars(number.data(), number.data() + number.size(), slot);
    if (std::find(slots.begin(), slots.end(), slot) == slots.end()) return place;
    place.slot = slot;
    if (slash < cursor.size()) place.behind = cursor.substr(slash + 1);
    return place;
}

/// The walk goes on in the next slot; false when there is none.
bool next_slot(PartitionCursor& place, const std::vector<PartitionId>& slots) {
    auto at = std::find(slots.begin(), slots.end(), place.slot);
    if (at != slots.end()) ++at;
    if (at == slots.end()) return false;
    place = PartitionCursor{*at, {}};
    return true;
}

std::string cursor_of(const PartitionCursor& place) {
    auto text = std::to_string(place.slot);
    if (!place.behind.empty()) text.append("/").append(place.behind);
    return text;
}

/// The page of a place like "(17,4)".
std::int64_t page_of(std::string_view place) {
    std::int64_t page = 0;
    if (place.starts_with("(")) std::from_chars(place.data() + 1, place.data() + place.size(), page);
    return page;
}

std::string hex_of(const RecordId& id) { return base::to_hex(id); }

RecordId id_of_hex(std::string_view hex) {
    RecordId id{};
    for (std::size_t i = 0; i < id.size() && 2 * i + 2 <= hex.size(); ++i)
        std::from_chars(hex.data() + 2 * i, hex.data() + 2 * i + 2, id[i], 16);
    return id;
}

/// The least and the greatest state as written that a record judged one of `states` can have.
std::pair<std::int64_t, std::int64_t> written_states(const std::vector<core::State>& states) {
    if (states.empty()) return {0, 4};
    std::pair<std::int64_t, std::int64_t> range{4, 0};
    for (const auto state : states) {
        const auto number = static_cast<std::int64_t>(state);
        const bool comes_by_itself = state == core::State::unknown || state == core::State::tombstone;
        range.first = std::min(range.first, comes_by_itself ? 0 : number);
        range.second = std::max(range.second, number);
    }
    return range;
}

/// One walk.
class Listing {
 public:
    Listing(QueryRunner& database, const PartitionSnapshot& view, ListRecords command)
        : database_(database), view_(view), command_(std::move(command)), slots_{view.partitions.current} {
        slots_.insert(slots_.end(), view.partitions.older.begin(), view.partitions.older.end());
        place_ = parse_partition_cursor(command_.cursor, slots_);
    }

    Task<StoreResult<ListRecords::Page>> run() {
        const bool by_id = !command_.beginning.empty() || !view_.partitions.rotates();
        for (int looks = 0; looks < looks_max && page_.records.size() < command_.limit; ++looks) {
            auto look = by_id ? look_by_id() : look_by_place();
            auto fault = co_await std::move(look);
            if (fault) co_return std::move(*fault);
            if (slot_done_ && !next_slot(place_, slots_)) co_return std::move(page_);
            slot_done_ = false;
        }
        page_.next = cursor_of(place_);
        co_return std::move(page_);
    }

 private:
    const PartitionStatements& sql() const { return view_.statements->slots.at(place_.slot); }

    /// Takes the row when it is wanted; false when the page is full, and the row is to be met again.
    bool take(const PgReply& reply, int row) {
        if (page_.records.size() >= command_.limit) return false;
        const auto [stored, slot, now_ms] = read_record_row(reply.rows, row);
        const auto state = effective_state(stored, now_ms);
        if (!state || !command_.wants(*state)) return true;
        if (!command_.route.empty() && stored.route != command_.route) return true;
        auto record = record_of(read_pg_id(reply.rows, row, record_column::id), stored, *state);
        if (!record) return true;
        record->now_ms = now_ms;
        if (*state == core::State::completed) record->response = head_of(reply, row);
        page_.records.push_back(std::move(*record));
        return true;
    }

    static std::shared_ptr<const core::StoredResponse> head_of(const PgReply& reply, int row) {
        auto response = decode_head(pg_bytes(reply.rows, row, record_column::head));
        if (!response) return nullptr;
        response->chunks = static_cast<std::uint32_t>(read_pg_number(reply.rows, row, record_column::chunks));
        response->body_bytes = static_cast<std::uint64_t>(read_pg_number(reply.rows, row, record_column::body_bytes));
        return std::make_shared<const core::StoredResponse>(std::move(*response));
    }

    Task<std::optional<StoreError>> look_by_id() {
        RecordId from{};
        RecordId to{};
        to.fill(0xFF);
        std::copy(command_.beginning.begin(), command_.beginning.end(), from.begin());
        std::copy(command_.beginning.begin(), command_.beginning.end(), to.begin());
        if (!place_.behind.empty()) from = id_of_hex(place_.behind);
        auto query = query_of(sql().list_by_id, {from, to, rows_a_look});
        const auto reply = co_await database_.execute(std::move(query));
        if (!reply) co_return reply.error();
        const int rows = PQntuples(reply->rows.get());
        for (int row = 0; row < rows && take(*reply, row); ++row)
            place_.behind = hex_of(read_pg_id(reply->rows, row, record_column::id));
        slot_done_ = rows < rows_a_look && page_.records.size() < command_.limit;
        co_return std::nullopt;
    }

    Task<std::optional<StoreError>> look_by_place() {
        if (place_.behind.empty()) {
            auto question = query_of(sql().pages);
            const auto pages = co_await database_.execute(std::move(question));
            if (!pages) co_return pages.error();
            place_.behind = "(" + std::to_string(read_pg_number(pages->rows, 0, 0)) + ",0)";
        }
        const auto first = std::max<std::int64_t>(0, page_of(place_.behind) - pages_a_look);
        const auto [least, most] = written_states(command_.states);
        auto query = query_of(sql().list_by_place, {first, PgValue::text(place_.behind), least, most,
                                                    PgValue::text(command_.route), rows_a_look});
        const auto reply = co_await database_.execute(std::move(query));
        if (!reply) co_return reply.error();
        const int rows = PQntuples(reply->rows.get());
        int row = 0;
        for (; row < rows && take(*reply, row); ++row)
            place_.behind = std::string(pg_bytes(reply->rows, row, record_column::place));
        if (row < rows || rows == rows_a_look) co_return std::nullopt;
        place_.behind = "(" + std::to_string(first) + ",0)";
        slot_done_ = first == 0;
        co_return std::nullopt;
    }

    QueryRunner& database_;
    const PartitionSnapshot& view_;
    ListRecords command_;
    std::vector<PartitionId> slots_;
    PartitionCursor place_;
    ListRecords::Page page_;
    bool slot_done_ = false;
};

}  // namespace

Task<StoreResult<ListRecords::Page>> list_records(QueryRunner& database, const PartitionSnapshot& view,
                                                  ListRecords command) {
    Listing listing(database, view, std::move(command));
    auto walk = listing.run();
    co_return co_await std::move(walk);
}

}  // namespace oncegate::store
