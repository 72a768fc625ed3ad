#include "support/store/pg_replies.hpp"

#include <stdexcept>

#include "store/record_codec.hpp"

namespace oncegate::test {

store::PgReply rows(int columns, const std::vector<PgRow>& values) {
    store::PgReply reply;
    reply.rows.reset(PQmakeEmptyPGresult(nullptr, PGRES_TUPLES_OK));
    std::string name = "column";
    std::vector<PGresAttDesc> attributes(static_cast<std::size_t>(columns));
    for (auto& attribute : attributes) {
        attribute = {};
        attribute.name = name.data();
        attribute.format = 1;
    }
    bool ok = PQsetResultAttrs(reply.rows.get(), columns, attributes.data()) == 1;
    for (std::size_t row = 0; row < values.size(); ++row)
        for (std::size_t column = 0; column < values[row].size(); ++column) {
            auto value = values[row][column];
            ok = ok && PQsetvalue(reply.rows.get(), static_cast<int>(row), static_cast<int>(column), value.data(),
                                  static_cast<int>(value.size())) == 1;
        }
    if (!ok) throw std::runtime_error("cannot build the PGresult");
    return reply;
}

std::string int4(std::int32_t value) { return store::pg_int8(value).substr(4); }
std::string int2(std::int16_t value) { return store::pg_int8(value).substr(6); }

std::string timestamptz(std::int64_t ms) {
    constexpr std::int64_t year_2000_ms = 946'684'800'000;
    return store::pg_int8((ms - year_2000_ms) * 1000);
}

PgRow record_row(std::int64_t number, std::int64_t now_ms, store::PartitionId partition, const store::RecordId& id,
                 const store::StoredRecord& stored) {
    PgRow row = {store::pg_int8(number),
                 timestamptz(now_ms),
                 int2(static_cast<std::int16_t>(partition)),
                 {id.begin(), id.end()},
                 stored.route,
                 int2(static_cast<std::int16_t>(stored.state)),
                 int4(static_cast<std::int32_t>(stored.attempt)),
                 {stored.owner.begin(), stored.owner.end()},
                 stored.fingerprint,
                 timestamptz(stored.created_ms),
                 timestamptz(stored.lease_until_ms),
                 timestamptz(stored.expires_ms),
                 timestamptz(stored.tombstone_until_ms),
                 timestamptz(stored.completed_ms.value_or(stored.created_ms)),
                 stored.reason,
                 std::string(1, stored.upstream_committed ? '\1' : '\0'),
                 std::string(stored.trace.trace()),
                 std::string(1, stored.awaits_delivery ? '\1' : '\0'),
                 int4(0),
                 store::pg_int8(0)};
    if (stored.state == core::State::completed) {
        core::StoredResponse response;
        response.status = 200;
        row.push_back(store::encode_head(response));
        row.emplace_back();
    }
    return row;
}

}  // namespace oncegate::test
