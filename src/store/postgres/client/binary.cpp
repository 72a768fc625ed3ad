#include "store/postgres/client/binary.hpp"

#include <algorithm>
#include <cstdlib>

#include "base/text/utf8.hpp"
#include "store/big_endian.hpp"

namespace oncegate::store {
namespace {

PgType element_type(PgType array) {
    switch (array) {
        case PgType::bytea_array: return PgType::bytea;
        case PgType::int2_array: return PgType::int2;
        case PgType::int4_array: return PgType::int4;
        case PgType::text_array: return PgType::text;
        case PgType::int8_array: return PgType::int8;
        case PgType::bytea:
        case PgType::int8:
        case PgType::int2:
        case PgType::int4:
        case PgType::text: break;
    }
    std::abort();  // The caller must pass an array type.
}

}  // namespace

PgArray::PgArray(PgType array, std::size_t elements, std::size_t bytes) : type_(array) {
    bytes_.reserve(20 + 4 * elements + bytes);
    // An empty array must have zero dimensions. PostgreSQL rejects a dimension of length 0.
    append_big_endian(bytes_, static_cast<std::int32_t>(elements == 0 ? 0 : 1));
    append_big_endian(bytes_, std::int32_t{1});  // has-nulls flag
    append_big_endian(bytes_, static_cast<std::uint32_t>(element_type(array)));
    if (elements == 0) return;
    append_big_endian(bytes_, static_cast<std::int32_t>(elements));
    append_big_endian(bytes_, std::int32_t{1});  // lower bound
}

void PgArray::add(std::string_view element) {
    append_big_endian(bytes_, static_cast<std::int32_t>(element.size()));
    bytes_.append(element);
}

void PgArray::add_null() { append_big_endian(bytes_, std::int32_t{-1}); }

void PgArray::add(std::int16_t element) {
    append_big_endian(bytes_, std::int32_t{2});
    append_big_endian(bytes_, element);
}

void PgArray::add(std::int32_t element) {
    append_big_endian(bytes_, std::int32_t{4});
    append_big_endian(bytes_, element);
}

void PgArray::add(std::int64_t element) {
    append_big_endian(bytes_, std::int32_t{8});
    append_big_endian(bytes_, element);
}

std::string pg_int8(std::int64_t value) {
    std::string bytes;
    append_big_endian(bytes, value);
    return bytes;
}

std::int64_t read_pg_integer(std::string_view bytes) {
    std::uint64_t value = 0;
    for (const char byte : bytes) value = value << 8 | static_cast<std::uint8_t>(byte);
    switch (bytes.size()) {
        case 1: return static_cast<std::int8_t>(value);
        case 2: return static_cast<std::int16_t>(value);
        case 4: return static_cast<std::int32_t>(value);
        default: return static_cast<std::int64_t>(value);
    }
}

std::int64_t read_pg_time_ms(std::string_view bytes) {
    constexpr std::int64_t epoch_2000_ms = 946'684'800'000;
    const auto us = read_pg_integer(bytes);
    const auto ms = us / 1000 - (us % 1000 < 0 ? 1 : 0);
    return ms + epoch_2000_ms;
}

std::string pg_text(std::string_view text) {
    std::string out(text);
    if (base::is_utf8(text)) {
        std::replace(out.begin(), out.end(), '\0', '?');
        return out;
    }
    for (char& character : out)
        if (character == '\0' || static_cast<std::uint8_t>(character) >= 0x80) character = '?';
    return out;
}

std::string pg_identifier(std::string_view name) {
    std::string quoted = "\"";
    for (const char character : name) {
        if (character == '"') quoted.push_back('"');
        quoted.push_back(character);
    }
    quoted.push_back('"');
    return quoted;
}

}  // namespace oncegate::store
