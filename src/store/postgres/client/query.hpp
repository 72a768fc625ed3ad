#pragma once
// The queries and transactions that PgConnection executes.

#include <chrono>
#include <concepts>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "store/postgres/client/binary.hpp"
#include "store/postgres/client/short_id.hpp"
#include "store/postgres/sql/statements.hpp"

namespace oncegate::store {

/// Marks a parameter as `text`. Other strings are sent as `bytea`.
struct PgText {
    explicit PgText(std::string_view text) : value(pg_text(text)) {}
    std::string value;
};

/// Maps a C++ type to a PostgreSQL type and appends values in its binary format. Integers and durations (in
/// milliseconds) are sent as `bigint`.
template <class T>
struct PgFormat {
    static constexpr PgType type = PgType::bytea;
    static void append(std::string& out, const T& bytes) {
        out.append(reinterpret_cast<const char*>(bytes.data()), bytes.size());
    }
};
/// The ID of a record, entity or guard is sent as its short ID. Use full_id() to send all of it.
template <std::derived_from<core::RecordId::Bytes> Id>
struct PgFormat<Id> {
    static constexpr PgType type = PgType::bytea;
    static void append(std::string& out, const Id& id) { append_short_id(out, id); }
};
template <>
struct PgFormat<PgText> {
    static constexpr PgType type = PgType::text;
    static void append(std::string& out, const PgText& text) { out.append(text.value); }
};
template <>
struct PgFormat<bool> {
    static constexpr PgType type = PgType::boolean;
    static void append(std::string& out, bool value) { out.push_back(value ? '\1' : '\0'); }
};
template <std::integral T>
struct PgFormat<T> {
    static constexpr PgType type = PgType::int8;
    static void append(std::string& out, T value) { append_pg_int8(out, static_cast<std::int64_t>(value)); }
};
template <>
struct PgFormat<std::chrono::milliseconds> {
    static constexpr PgType type = PgType::int8;
    static void append(std::string& out, std::chrono::milliseconds value) { append_pg_int8(out, value.count()); }
};

/// A parameter in binary format.
struct PgParameter {
    PgType type = PgType::bytea;
    std::optional<std::string> bytes;  ///< Nullopt for NULL.
};

/// Encodes a value. nullopt becomes NULL, and a vector becomes an array.
template <class T>
PgParameter pg_parameter(const T& value) {
    PgParameter parameter{PgFormat<T>::type, std::string()};
    PgFormat<T>::append(*parameter.bytes, value);
    return parameter;
}

template <class T>
PgParameter pg_parameter(const std::optional<T>& value) {
    return value ? pg_parameter(*value) : PgParameter{PgFormat<T>::type, std::nullopt};
}

/// Builds an array parameter from values that PgFormat supports, or optional ones.
class PgArray {
 public:
    template <class T>
    void add(const T& value) {
        const auto start = begin_element(PgFormat<T>::type);
        PgFormat<T>::append(bytes_, value);
        end_element(start);
    }
    template <class T>
    void add(const std::optional<T>& value) {
        if (value) return add(*value);
        begin_element(PgFormat<T>::type);
    }

    /// Returns the array. The element type is that of the added values, or `type_if_empty`.
    PgParameter take(PgType type_if_empty = PgType::bytea);

 private:
    /// Appends a NULL element and returns the offset at which a value would start.
    std::size_t begin_element(PgType type);
    /// Makes the bytes from `start` onward the value of the last element.
    void end_element(std::size_t start);

    PgType type_ = PgType::bytea;
    std::int32_t count_ = 0;
    std::string bytes_;
};

template <class T>
PgParameter pg_parameter(const std::vector<T>& values) {
    PgArray array;
    for (const auto& value : values) array.add(value);
    return array.take(PgFormat<T>::type);
}

/// A statement and its parameters.
struct PgQuery {
    Sql statement{};
    std::vector<PgParameter> parameters;
    std::string partition{};  ///< The schema of the partition, or empty for the store's own schema.
};

template <class... Values>
PgQuery make_query(Sql statement, const Values&... values) {
    PgQuery query{statement, {}};
    query.parameters.reserve(sizeof...(values));
    (query.parameters.push_back(pg_parameter(values)), ...);
    return query;
}

/// Statements that take effect together or not at all.
struct PgTransaction {
    std::vector<PgQuery> queries;
    bool rolls_back = false;  ///< The transaction only checks that the statements can run.
    /// Input moves the deadline to at least this far in the future, so that a large result can cross a slow link.
    std::chrono::milliseconds input_grace{0};
};

template <std::same_as<PgQuery>... Queries>
PgTransaction make_transaction(Queries... queries) {
    PgTransaction transaction;
    (transaction.queries.push_back(std::move(queries)), ...);
    return transaction;
}

}  // namespace oncegate::store
