#pragma once
// Binds operations to statements. Each array parameter has one element per operation.

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "store/operation.hpp"
#include "store/postgres/client/binary.hpp"
#include "store/postgres/client/query.hpp"
#include "store/postgres/sql/statements.hpp"

namespace oncegate::store {

/// Builds a query for a `claim` or `reclaim` statement. `number` is the sequence number of the partition set that the
/// statement was generated for. With WithRequest::yes, every claim must have a request.
PgQuery claim_query(const std::string& sql, const std::vector<const Claim*>& operations, std::int64_t number,
                    WithRequest with_request);
PgQuery complete_query(const std::string& sql, const std::vector<const Complete*>& operations, std::int64_t number);
PgQuery release_query(const std::string& sql, const std::vector<const Release*>& operations);
PgQuery mark_unknown_query(const std::string& sql, const std::vector<const MarkUnknown*>& operations,
                           std::int64_t number);
PgQuery renew_query(const std::string& sql, const std::vector<const Renew*>& operations, std::int64_t number);
PgQuery put_chunk_query(const std::string& sql, const std::vector<const PutChunk*>& operations);
PgQuery get_chunk_query(const std::string& sql, const std::vector<const GetChunk*>& operations);
PgQuery delete_record_query(const std::string& sql, const std::vector<const Delete*>& operations, std::int64_t number);

/// Builds a query for the `lookup` or `verify` statement.
PgQuery ids_query(const std::string& sql, const std::vector<RecordId>& ids);

/// Builds a query that deletes the chunks written by previous owners of these records.
PgQuery drop_old_chunks_query(const std::string& sql, const std::vector<const Claim*>& operations);

/// A scalar parameter.
struct PgValue {
    // NOLINTBEGIN(google-explicit-constructor): implicit conversions keep parameter lists readable
    PgValue(std::int64_t number) : type(PgType::int8), bytes(pg_int8(number)) {}
    PgValue(milliseconds time) : PgValue(std::int64_t{time.count()}) {}
    PgValue(const RecordId& id) : type(PgType::bytea), bytes(id.begin(), id.end()) {}
    PgValue(const OwnerToken& owner) : type(PgType::bytea), bytes(owner.begin(), owner.end()) {}
    // NOLINTEND(google-explicit-constructor)
    static PgValue text(std::string_view text) { return {PgType::text, pg_text(text)}; }
    static PgValue blob(std::string bytes) { return {PgType::bytea, std::move(bytes)}; }

    PgType type;
    std::string bytes;

 private:
    PgValue(PgType value_type, std::string value) : type(value_type), bytes(std::move(value)) {}
};
PgQuery make_query(const std::string& sql, std::vector<PgValue> values);
inline PgQuery make_query(const std::string& sql) { return make_query(sql, {}); }

}  // namespace oncegate::store
