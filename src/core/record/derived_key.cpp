#include "core/record/derived_key.hpp"

#include "base/crypto/sha256.hpp"

namespace oncegate::core {

std::string derived_key(const RecordId& id, std::int64_t created_ms, std::string_view name) {
    base::Sha256 hash;
    hash.update("oncegate derived key 1");
    hash.update(id);
    hash.update_uint64(static_cast<std::uint64_t>(created_ms));
    hash.update(name);
    auto digest = hash.finish();
    digest[6] = static_cast<std::uint8_t>((digest[6] & 0x0FU) | 0x80U);
    digest[8] = static_cast<std::uint8_t>((digest[8] & 0x3FU) | 0x80U);
    constexpr std::size_t uuid_digits = 32;
    auto text = base::to_hex(digest, uuid_digits);
    for (const std::size_t pos : {20U, 16U, 12U, 8U}) text.insert(pos, 1, '-');
    return text;
}

}  // namespace oncegate::core
