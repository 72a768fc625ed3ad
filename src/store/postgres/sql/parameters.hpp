#pragma once
// Statements with their parameters: many operations as the arrays that one statement works on (pure).

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "store/operation.hpp"
#include "store/postgres/client/binary.hpp"
#include "store/postgres/client/query.hpp"
#include "store/postgres/sql/statements.hpp"

namespace oncegate::store {

/// `sql` is `claim`, or a slot's `take`; `number` is that of the generations it was made for. With WithRequest::yes
/// each claim brings one.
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

/// `sql` is one of lookup and verify.
PgQuery ids_query(const std::string& sql, const std::vector<RecordId>& ids);

/// Removes what earlier claims of these records have written.
PgQuery drop_old_chunks_query(const std::string& sql, const std::vector<const Claim*>& operations);

/// A parameter that is no array.
struct PgValue {
    // NOLINTBEGIN(google-explicit-constructor): a list of values reads as what it is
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
    PgValue(PgType of, std::string value) : type(of), bytes(std::move(value)) {}
};
PgQuery query_of(const std::string& sql, std::vector<PgValue> values);
inline PgQuery query_of(const std::string& sql) { return query_of(sql, {}); }

}  // namespace oncegate::store
