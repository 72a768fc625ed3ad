#include "store/postgres/sql/parameters.hpp"

#include <array>
#include <functional>
#include <optional>
#include <utility>

#include "store/legacy_reasons.hpp"
#include "store/record_codec.hpp"
#include "store/transitions.hpp"

namespace oncegate::store {
namespace {

template <class T>
void add_element(PgArray& array, const T& value) {
    array.add(value);
}

template <std::size_t size>
void add_element(PgArray& array, const std::array<std::uint8_t, size>& bytes) {
    array.add(std::string_view(reinterpret_cast<const char*>(bytes.data()), size));
}

template <class T>
void add_element(PgArray& array, const std::optional<T>& value) {
    if (!value) return array.add_null();
    add_element(array, *value);
}

/// Builds a query over a batch. Each call appends one parameter. An array parameter has one element for each row, which
/// `get` (a function or a pointer to a member) provides; nullopt becomes NULL.
template <class Row>
class BatchParameters {
 public:
    BatchParameters(const std::string& sql, const std::vector<Row>& rows) : rows_(rows) {
        constexpr std::size_t parameters_max = 16;
        query_.sql = &sql;
        query_.types.reserve(parameters_max);
        query_.values.reserve(parameters_max);
    }

    /// Appends an array parameter. `element_bytes` is the estimated size of one element, used to reserve the buffer.
    void array(PgType type, auto get, std::size_t element_bytes = 32) {
        PgArray elements(type, rows_.size(), rows_.size() * element_bytes);
        for (const auto& row : rows_) add_element(elements, std::invoke(get, row));
        query_.types.push_back(type);
        query_.values.push_back(elements.take());
    }
    void bytea(auto get, std::size_t element_bytes = 32) { array(PgType::bytea_array, get, element_bytes); }
    void text(auto get) {
        array(PgType::text_array, [&](const Row& row) { return pg_text(std::invoke(get, row)); });
    }
    void int2(auto get) { integers<std::int16_t>(PgType::int2_array, get); }
    void int4(auto get) { integers<std::int32_t>(PgType::int4_array, get); }
    void int8(auto get) { integers<std::int64_t>(PgType::int8_array, get); }

    void scalar(std::int64_t value) {
        query_.types.push_back(PgType::int8);
        query_.values.push_back(pg_int8(value));
    }

    /// Appends three arrays: the IDs, the owners and the attempts.
    void fencing_tokens() {
        bytea([](Row op) { return op->token.id; });
        bytea([](Row op) { return op->token.owner; });
        int4([](Row op) { return op->token.attempt; });
    }

    /// Returns the mean of `size` over the rows, rounded up, so that a buffer for large bodies is allocated once.
    std::size_t mean(auto size) const {
        std::size_t total = 0;
        for (const auto& row : rows_) total += size(row);
        return rows_.empty() ? 0 : total / rows_.size() + 1;
    }

    PgQuery take() { return std::move(query_); }

 private:
    template <class Integer>
    void integers(PgType type, auto get) {
        const auto convert = [&](const Row& row) { return static_cast<Integer>(std::invoke(get, row)); };
        array(type, convert, sizeof(Integer));
    }

    const std::vector<Row>& rows_;
    PgQuery query_;
};

bool has_response(const Complete* op) { return op->state == core::State::completed && op->response; }

}  // namespace

PgQuery claim_query(const std::string& sql, const std::vector<const Claim*>& operations, std::int64_t number,
                    WithRequest with_request) {
    BatchParameters query(sql, operations);
    query.bytea(&Claim::id);
    query.bytea(&Claim::owner);
    query.text(&Claim::route);
    query.bytea([](auto* op) { return encode_fingerprint(op->fingerprint); }, 160);
    query.int8([](auto* op) { return op->lease.count(); });
    query.int8([](auto* op) { return op->ttl.count(); });
    query.int8([](auto* op) { return op->tombstone.count(); });
    query.int2([](auto* op) { return (op->reject_tombstone ? 1 : 0) | (op->take_over_unknown ? 2 : 0); });
    query.scalar(number);
    query.array(PgType::text_array, [](auto* op) { return op->trace.trace(); });
    if (with_request == WithRequest::yes) {
        const auto body_bytes = query.mean([](auto* op) { return op->request->body.size(); });
        query.bytea([](auto* op) { return std::string_view(op->request->head); }, 512);
        query.bytea([](auto* op) { return std::string_view(op->request->body); }, body_bytes);
        query.int8([](auto* op) { return op->request->after.count(); });
        query.bytea([](auto* op) { return std::string_view(op->request->entity); });
        query.bytea([](auto* op) { return std::string_view(op->request->sequence); });
        query.int2([](auto* op) { return op->request->acknowledged; });
    }
    return query.take();
}

PgQuery complete_query(const std::string& sql, const std::vector<const Complete*>& operations, std::int64_t number) {
    using Body = std::optional<std::string_view>;
    BatchParameters query(sql, operations);
    const auto body_bytes = query.mean([](auto* op) { return has_response(op) ? op->response->body.size() : 0; });
    query.fencing_tokens();
    query.int2(&Complete::state);
    query.text([](auto* op) { return stored_reason(*op); });
    query.int4([](auto* op) { return has_response(op) ? op->response->chunks : 0; });
    query.int8([](auto* op) { return has_response(op) ? op->response->body_bytes : 0; });
    query.bytea([](auto* op) { return has_response(op) ? std::optional(encode_head(*op->response)) : std::nullopt; },
                256);
    query.bytea([](auto* op) { return has_response(op) ? Body(op->response->body) : std::nullopt; }, body_bytes);
    query.scalar(number);
    query.int2([](auto* op) { return op->by == Complete::By::upstream; });
    return query.take();
}

PgQuery release_query(const std::string& sql, const std::vector<const Release*>& operations) {
    BatchParameters query(sql, operations);
    query.fencing_tokens();
    return query.take();
}

PgQuery mark_unknown_query(const std::string& sql, const std::vector<const MarkUnknown*>& operations,
                           std::int64_t number) {
    BatchParameters query(sql, operations);
    query.fencing_tokens();
    query.text(&MarkUnknown::reason);
    query.scalar(number);
    query.bytea(
        [](auto* op) { return op->restore_attempt ? std::optional(op->restore_attempt->owner) : std::nullopt; });
    query.array(PgType::int4_array, [](auto* op) {
        return op->restore_attempt ? std::optional(static_cast<std::int32_t>(op->restore_attempt->attempt))
                                   : std::nullopt;
    });
    return query.take();
}

PgQuery renew_query(const std::string& sql, const std::vector<const Renew*>& operations, std::int64_t number) {
    BatchParameters query(sql, operations);
    query.fencing_tokens();
    query.int8([](auto* op) { return op->lease.count(); });
    query.scalar(number);
    return query.take();
}

PgQuery put_chunk_query(const std::string& sql, const std::vector<const PutChunk*>& operations) {
    BatchParameters query(sql, operations);
    query.fencing_tokens();
    query.int4(&PutChunk::index);
    query.bytea(&PutChunk::bytes, query.mean([](auto* op) { return op->bytes.size(); }));
    return query.take();
}

PgQuery get_chunk_query(const std::string& sql, const std::vector<const GetChunk*>& operations) {
    BatchParameters query(sql, operations);
    query.bytea(&GetChunk::id);
    query.int4(&GetChunk::attempt);
    query.int4(&GetChunk::index);
    query.int8(&GetChunk::created_ms);
    return query.take();
}

PgQuery ids_query(const std::string& sql, const std::vector<RecordId>& ids) {
    BatchParameters query(sql, ids);
    query.bytea(std::identity());
    return query.take();
}

PgQuery drop_old_chunks_query(const std::string& sql, const std::vector<const Claim*>& operations) {
    BatchParameters query(sql, operations);
    query.bytea(&Claim::id);
    query.bytea(&Claim::owner);
    return query.take();
}

PgQuery delete_record_query(const std::string& sql, const std::vector<const Delete*>& operations, std::int64_t number) {
    BatchParameters query(sql, operations);
    query.bytea(&Delete::id);
    query.text(&Delete::reason);
    query.scalar(number);
    // This array lists the records to keep if they await delivery. Unconditional deletions contribute NULL, which
    // matches no ID in the statement's `= ANY` test.
    query.bytea([](auto* op) { return op->unless_delivery_pending ? std::optional(op->id) : std::nullopt; });
    return query.take();
}

PgQuery make_query(const std::string& sql, std::vector<PgValue> values) {
    PgQuery query;
    query.sql = &sql;
    for (auto& value : values) {
        query.types.push_back(value.type);
        query.values.push_back(std::move(value.bytes));
    }
    return query;
}

}  // namespace oncegate::store
