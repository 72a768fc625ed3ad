#include "core/record/log_id.hpp"

#include <algorithm>
#include <charconv>

namespace oncegate::core {
namespace {

constexpr std::size_t name_digits = 2 * std::tuple_size_v<LogIdCodec::Beginning>;
constexpr std::size_t fingerprint_digits = 16;

/// Lower-case hexadecimal digits, as names are written.
std::optional<LogIdCodec::Beginning> read_name(std::string_view name) {
    if (name.size() != name_digits) return std::nullopt;
    LogIdCodec::Beginning bytes{};
    for (std::size_t i = 0; i < bytes.size(); ++i) {
        const char* const digits = name.data() + 2 * i;
        const auto [end, error] = std::from_chars(digits, digits + 2, bytes[i], 16);
        if (error != std::errc() || end != digits + 2) return std::nullopt;
    }
    return bytes;
}

}  // namespace

// As in core/digest: EVP would allocate a context for each name, and this is one block.
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wdeprecated-declarations"

void LogIdCodec::Secret::take(std::string_view secret) {
    constexpr int key_bits = 256;
    base::Sha256 sha;
    sha.update(secret);
    hash = sha.finish();
    AES_set_encrypt_key(hash.data(), key_bits, &forward);
    AES_set_decrypt_key(hash.data(), key_bits, &back);
}

std::string LogIdCodec::of_record(const RecordId& id) const {
    base::Digest name{};
    AES_encrypt(id.data(), name.data(), &current_.load(std::memory_order_acquire)->forward);
    return base::to_hex(name, name_digits);
}

std::optional<LogIdCodec::Beginning> LogIdCodec::record_called(std::string_view name) const {
    const auto bytes = read_name(name);
    if (!bytes) return std::nullopt;
    Beginning beginning{};
    AES_decrypt(bytes->data(), beginning.data(), &current_.load(std::memory_order_acquire)->back);
    return beginning;
}

#pragma GCC diagnostic pop

LogIdCodec::LogIdCodec(std::string_view secret) : current_(secrets_.data()) { secrets_.front().take(secret); }

void LogIdCodec::learn(std::string_view secret) {
    if (learned_.test_and_set()) return;
    secrets_.back().take(secret);
    current_.store(&secrets_.back(), std::memory_order_release);
}

std::string LogIdCodec::of_fingerprint(const base::Digest& fingerprint) const {
    base::Sha256 sha;
    sha.update(current_.load(std::memory_order_acquire)->hash);
    sha.update(fingerprint);
    return base::to_hex(sha.finish(), fingerprint_digits);
}

}  // namespace oncegate::core
