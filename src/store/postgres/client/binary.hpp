#pragma once
// The PostgreSQL binary formats that the store uses: array parameters, integers and timestamps.

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace oncegate::store {

/// The OIDs of built-in types, as used in the PostgreSQL protocol.
enum class PgType : std::uint32_t {
    bytea = 17,
    int8 = 20,
    int2 = 21,
    int4 = 23,
    text = 25,
    bytea_array = 1001,
    int2_array = 1005,
    int4_array = 1007,
    text_array = 1009,
    int8_array = 1016,
};

/// A one-dimensional array parameter, written element by element.
class PgArray {
 public:
    /// Starts an array of `elements` items. `array` must be an array type, and `bytes` estimates the items' total size.
    PgArray(PgType array, std::size_t elements, std::size_t bytes);

    void add(std::string_view element);
    void add_null();
    void add(std::int16_t element);
    void add(std::int32_t element);
    void add(std::int64_t element);

    PgType type() const { return type_; }
    std::string take() { return std::move(bytes_); }

 private:
    PgType type_;
    std::string bytes_;
};

std::string pg_int8(std::int64_t value);

/// Decodes a two-, four- or eight-byte integer from a binary result.
std::int64_t read_pg_integer(std::string_view bytes);

/// Decodes a timestamptz to milliseconds since the Unix epoch, rounded down.
std::int64_t read_pg_time_ms(std::string_view bytes);

/// Returns `text` in a form that PostgreSQL accepts. Replaces NUL bytes with '?', and also all non-ASCII bytes if the
/// text is not valid UTF-8.
std::string pg_text(std::string_view text);

/// Returns `name` as a quoted SQL identifier.
std::string pg_identifier(std::string_view name);

}  // namespace oncegate::store
