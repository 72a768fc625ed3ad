#pragma once
// The PostgreSQL binary formats that the store uses: integers, text and identifiers.

#include <cstdint>
#include <string>
#include <string_view>

namespace oncegate::store {

/// The OIDs of built-in types, as used in the PostgreSQL protocol.
enum class PgType : std::uint32_t {
    boolean = 16,
    bytea = 17,
    int8 = 20,
    text = 25,
    boolean_array = 1000,
    bytea_array = 1001,
    text_array = 1009,
    int8_array = 1016,
};

void append_pg_int8(std::string& out, std::int64_t value);

/// Decodes a two-, four- or eight-byte integer from a binary result.
std::int64_t read_pg_integer(std::string_view bytes);

/// Returns `text` in a form that PostgreSQL accepts. Replaces NUL bytes with '?', and also all non-ASCII bytes if the
/// text is not valid UTF-8.
std::string pg_text(std::string_view text);

/// Returns `name` as a quoted SQL identifier.
std::string pg_identifier(std::string_view name);

}  // namespace oncegate::store
