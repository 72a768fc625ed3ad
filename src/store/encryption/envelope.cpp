#include "store/encryption/envelope.hpp"

#include <fmt/format.h>
#include <openssl/rand.h>

#include <algorithm>
#include <array>
#include <climits>
#include <optional>

#include "base/big_endian.hpp"
#include "store/record_codec.hpp"

namespace oncegate::store {
namespace {

constexpr char envelope_version = 1;
constexpr std::size_t nonce_bytes = base::Xaes::nonce_bytes;
constexpr std::size_t tag_bytes = base::Xaes::tag_bytes;

/// Serializes the associated data. Fields have fixed positions and sizes, so the encoding is unambiguous. `header` is
/// the part of the envelope that precedes the nonce.
std::string associated_data(std::string_view header, const AssociatedData& part) {
    std::string out;
    out.reserve(header.size() + 64);
    out.append(header);
    out.push_back(static_cast<char>(part.kind));
    out.append(part.id.begin(), part.id.end());
    base::append_big_endian(out, static_cast<std::uint64_t>(part.created_ms));
    base::append_big_endian(out, part.attempt);
    base::append_big_endian(out, part.number);
    base::append_big_endian(out, part.body_bytes);
    return out;
}

std::string envelope_header(const base::EncryptionKey& key) {
    std::string header(1, envelope_version);
    header.push_back(static_cast<char>(key.id.size()));
    header.append(key.id).append(key.check.begin(), key.check.end());
    return header;
}

/// Views of the components of an encrypted value.
struct Envelope {
    std::string_view header;
    std::string_view key_id;
    std::string_view check;
    std::string_view nonce;
    std::string_view ciphertext;  ///< Includes the authentication tag.
};

std::optional<Envelope> parse_envelope(std::string_view bytes) {
    if (bytes.size() < 2 || bytes[0] != envelope_version) return std::nullopt;
    const auto id_bytes = static_cast<std::size_t>(static_cast<unsigned char>(bytes[1]));
    const auto header_bytes = 2 + id_bytes + base::EncryptionKey::Check{}.size();
    if (bytes.size() < header_bytes + nonce_bytes + tag_bytes) return std::nullopt;
    Envelope envelope;
    envelope.header = bytes.substr(0, header_bytes);
    envelope.key_id = bytes.substr(2, id_bytes);
    envelope.check = bytes.substr(2 + id_bytes, base::EncryptionKey::Check{}.size());
    envelope.nonce = bytes.substr(header_bytes, nonce_bytes);
    envelope.ciphertext = bytes.substr(header_bytes + nonce_bytes);
    if (!base::is_key_id(envelope.key_id) || envelope.ciphertext.size() > INT_MAX) return std::nullopt;
    return envelope;
}

bool matches_key_check(const base::EncryptionKey& key, std::string_view check) {
    return std::equal(key.check.begin(), key.check.end(), check.begin(), check.end(),
                      [](std::uint8_t a, char b) { return a == static_cast<std::uint8_t>(b); });
}

}  // namespace

RecordCipher::RecordCipher(std::shared_ptr<const base::KeyRing> keys) : keys_(std::move(keys)) {
    for (const auto& key : keys_->keys()) ciphers_.emplace_back(key.bytes);
}

Result<std::string, Error> RecordCipher::seal(const AssociatedData& part, std::string_view plain) {
    if (plain.size() > INT_MAX - tag_bytes) return Error{"the value is too large"};
    std::array<unsigned char, nonce_bytes> random{};
    if (RAND_bytes(random.data(), nonce_bytes) != 1) return Error{"cannot generate a random nonce"};
    const std::string_view nonce(reinterpret_cast<const char*>(random.data()), random.size());
    std::string out = envelope_header(keys_->keys().front());
    const auto associated = associated_data(out, part);
    const auto begin = out.size() + nonce.size();
    out.reserve(begin + plain.size() + tag_bytes);
    out.append(nonce);
    out.resize(begin + plain.size() + tag_bytes);
    const bool encrypted = ciphers_.front().seal(nonce, associated, plain, out.data() + begin);
    if (!encrypted) return Error{"OpenSSL encryption failed"};
    return {boost::system::in_place_value, std::move(out)};
}

Result<std::string, Error> RecordCipher::open(const AssociatedData& part, std::string_view ciphertext) {
    const auto envelope = parse_envelope(ciphertext);
    if (!envelope) return Error{"the encrypted data is corrupt or has an unsupported version"};
    const auto id = envelope->key_id;
    const auto& keys = keys_->keys();
    if (keys.empty()) return Error{fmt::format("encrypted with key {}, but store.encryption_key_file is not set", id)};
    const auto found = std::find_if(keys.begin(), keys.end(), [&](const auto& key) { return key.id == id; });
    if (found == keys.end())
        return Error{fmt::format("encrypted with key {}, which is not in store.encryption_key_file", id)};
    if (!matches_key_check(*found, envelope->check))
        return Error{
            fmt::format("key {} in store.encryption_key_file differs from the key that encrypted the data", id)};
    std::string plain(envelope->ciphertext.size() - tag_bytes, '\0');
    auto& cipher = ciphers_[static_cast<std::size_t>(found - keys.begin())];
    const auto associated = associated_data(envelope->header, part);
    const bool decrypted = cipher.open(envelope->nonce, associated, envelope->ciphertext, plain.data());
    if (decrypted) return {boost::system::in_place_value, std::move(plain)};
    return Error{
        fmt::format("decryption with key {} failed: the data is corrupt, modified or from another record", id)};
}

}  // namespace oncegate::store
