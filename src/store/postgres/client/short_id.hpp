#pragma once
// The 15-byte form of a record or guard ID that PostgreSQL indexes. It equals short_id() in the schema.
//
// After a checkpoint, inserts write nearly every page of the primary key to the WAL, so the size of an index entry
// determines the cost of a large store. A short ID makes an entry 28 bytes instead of 52. It has 3 bytes of the scope
// prefix, which keep the records of a scope together, and 96 bits of the hash of the scope and key.

#include <algorithm>
#include <cstddef>
#include <string>
#include <string_view>

#include "core/record/record.hpp"

namespace oncegate::store {

inline constexpr std::size_t short_id_scope_bytes = 3;
inline constexpr std::size_t short_id_hash_offset = 8;
inline constexpr std::size_t short_id_hash_bytes = 12;

inline std::string_view full_id(const core::RecordId::Bytes& id) {
    return {reinterpret_cast<const char*>(id.data()), id.size()};
}

inline void append_short_id(std::string& out, const core::RecordId::Bytes& id) {
    out.append(full_id(id).substr(0, short_id_scope_bytes));
    out.append(full_id(id).substr(short_id_hash_offset, short_id_hash_bytes));
}

/// Returns `id` with zeros in the bytes that the short ID omits. Such values compare as their short IDs do.
inline core::RecordId masked_id(core::RecordId id) {
    std::fill(id.begin() + short_id_scope_bytes, id.begin() + short_id_hash_offset, 0);
    std::fill(id.begin() + short_id_hash_offset + short_id_hash_bytes, id.end(), 0);
    return id;
}

/// Converts a short ID to the form of masked_id(). Missing bytes are zero.
inline core::RecordId expand_short_id(std::string_view bytes) {
    core::RecordId id{};
    auto* out = reinterpret_cast<char*>(id.data());
    bytes.remove_prefix(bytes.copy(out, short_id_scope_bytes));
    bytes.copy(out + short_id_hash_offset, short_id_hash_bytes);
    return id;
}

}  // namespace oncegate::store
