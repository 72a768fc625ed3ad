#include "store/postgres/client/query.hpp"

#include <utility>

#include "base/big_endian.hpp"

namespace oncegate::store {
namespace {

/// The header of a one-dimensional array has five 32-bit fields.
constexpr std::size_t array_header_bytes = 20;

PgType array_type(PgType element) {
    if (element == PgType::boolean) return PgType::boolean_array;
    if (element == PgType::int8) return PgType::int8_array;
    return element == PgType::text ? PgType::text_array : PgType::bytea_array;
}

}  // namespace

std::size_t PgArray::begin_element(PgType type) {
    if (count_++ == 0) bytes_.resize(array_header_bytes);
    type_ = type;
    base::append_big_endian(bytes_, std::int32_t{-1});
    return bytes_.size();
}

void PgArray::end_element(std::size_t start) {
    std::string length;
    base::append_big_endian(length, static_cast<std::int32_t>(bytes_.size() - start));
    length.copy(bytes_.data() + start - length.size(), length.size());
}

PgParameter PgArray::take(PgType type_if_empty) {
    const auto element = count_ == 0 ? type_if_empty : type_;
    std::string header;
    // An empty array must have zero dimensions. PostgreSQL rejects a dimension of length 0.
    base::append_big_endian(header, std::int32_t{count_ == 0 ? 0 : 1});
    base::append_big_endian(header, std::int32_t{1});  // has-nulls flag
    base::append_big_endian(header, static_cast<std::uint32_t>(element));
    if (count_ == 0) return {array_type(element), std::move(header)};
    base::append_big_endian(header, count_);
    base::append_big_endian(header, std::int32_t{1});  // lower bound
    header.copy(bytes_.data(), header.size());
    return {array_type(element), std::move(bytes_)};
}

}  // namespace oncegate::store
