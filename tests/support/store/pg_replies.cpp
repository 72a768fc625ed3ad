#include "support/store/pg_replies.hpp"

#include <stdexcept>

#include "store/postgres/client/query.hpp"
#include "store/postgres/rows.hpp"
#include "store/record_codec.hpp"

namespace oncegate::test {

store::PgResult pg_result(const std::vector<PgValues>& rows) {
    store::PgResult result(PQmakeEmptyPGresult(nullptr, PGRES_TUPLES_OK));
    if (rows.empty()) return result;
    std::string name = "column";
    PGresAttDesc attribute{};
    attribute.name = name.data();
    attribute.format = 1;
    std::vector attributes(rows.front().size(), attribute);
    bool ok = PQsetResultAttrs(result.get(), static_cast<int>(attributes.size()), attributes.data()) == 1;
    for (std::size_t row = 0; row < rows.size(); ++row)
        for (std::size_t column = 0; column < rows[row].size(); ++column) {
            auto value = rows[row][column];
            ok = ok && PQsetvalue(result.get(), static_cast<int>(row), static_cast<int>(column), value.data(),
                                  static_cast<int>(value.size())) == 1;
        }
    if (!ok) throw std::runtime_error("cannot build the PGresult");
    return result;
}

std::string int8(std::int64_t value) {
    std::string bytes;
    store::append_pg_int8(bytes, value);
    return bytes;
}

PgValues record_row(std::int64_t now_ms, const store::RecordId& id, const store::StoredRecord& stored) {
    core::StoredResponse response;
    response.status = 200;
    return {*store::pg_parameter(id).bytes,
            {id.begin(), id.end()},
            int8(now_ms),
            stored.route,
            std::string(base::name_of(stored.state)),
            int8(stored.attempt),
            {stored.owner.begin(), stored.owner.end()},
            stored.fingerprint,
            int8(stored.created_ms),
            int8(stored.lease_until_ms),
            int8(store::expiry(stored)),
            int8(stored.ttl_ms),
            int8(stored.tombstone_ms),
            int8(stored.completed_ms.value_or(0)),
            std::string(base::name_of(stored.cause.kind)),
            int8(stored.cause.status),
            stored.cause.note,
            stored.operation ? std::string(stored.operation->begin(), stored.operation->end()) : "",
            stored.guard ? std::string(stored.guard->begin(), stored.guard->end()) : "",
            stored.caller ? std::string(stored.caller->begin(), stored.caller->end()) : "",
            std::string(stored.trace.trace()),
            stored.summary,
            stored.instance,
            int8(stored.awaits_delivery ? 1 : 0),
            int8(stored.awaits_delivery ? 1 : 0),
            int8(0),
            int8(0),
            stored.state == core::State::completed ? store::encode_head(response) : "",
            ""};
}

}  // namespace oncegate::test
