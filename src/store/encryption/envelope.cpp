#include "store/encryption/envelope.hpp"

#include <openssl/rand.h>

#include <algorithm>
#include <array>
#include <climits>
#include <concepts>
#include <optional>

#include "base/crypto/xaes.hpp"
#include "store/big_endian.hpp"

namespace oncegate::store {
namespace {

constexpr char sealed_version = 1;
constexpr std::size_t nonce_bytes = base::Xaes::nonce_bytes;
constexpr std::size_t tag_bytes = base::Xaes::tag_bytes;

/// Random nonces, drawn many at a time: one call costs more than sealing a small value. They are no secret.
class Nonces {
 public:
    /// Valid until the next call; empty when there is no randomness.
    std::string_view next() {
        if (used_ == drawn_.size()) {
            if (RAND_bytes(reinterpret_cast<unsigned char*>(drawn_.data()), static_cast<int>(drawn_.size())) != 1)
                return {};
            used_ = 0;
        }
        const std::string_view nonce(drawn_.data() + used_, nonce_bytes);
        used_ += nonce_bytes;
        return nonce;
    }

 private:
    std::array<char, 64 * nonce_bytes> drawn_{};
    std::size_t used_ = drawn_.size();
};

/// Every field has its place and size, so that no two parts have the same bytes. `header` is what stands before the
/// nonce.
std::string associated_data(std::string_view header, const AssociatedData& part) {
    std::string out;
    out.reserve(header.size() + 64);
    out.append(header);
    out.push_back(static_cast<char>(part.kind));
    out.append(part.id.begin(), part.id.end());
    append_big_endian(out, static_cast<std::uint64_t>(part.created_ms));
    append_big_endian(out, part.attempt);
    append_big_endian(out, part.number);
    append_big_endian(out, part.body_bytes);
    return out;
}

std::string header_of(const base::EncryptionKey& key) {
    std::string header(1, sealed_version);
    header.push_back(static_cast<char>(key.id.size()));
    header.append(key.id).append(key.check.begin(), key.check.end());
    return header;
}

/// A sealed value taken apart; the views are into it.
struct Envelope {
    std::string_view header;
    std::string_view key_id;
    std::string_view check;
    std::string_view nonce;
    std::string_view sealed;  ///< with its tag
};

std::optional<Envelope> take_apart(std::string_view bytes) {
    if (bytes.size() < 2 || bytes[0] != sealed_version) return std::nullopt;
    const auto id_bytes = static_cast<std::size_t>(static_cast<unsigned char>(bytes[1]));
    const auto header_bytes = 2 + id_bytes + base::EncryptionKey::Check{}.size();
    if (bytes.size() < header_bytes + nonce_bytes + tag_bytes) return std::nullopt;
    Envelope envelope;
    envelope.header = bytes.substr(0, header_bytes);
    envelope.key_id = bytes.substr(2, id_bytes);
    envelope.check = bytes.substr(2 + id_bytes, base::EncryptionKey::Check{}.size());
    envelope.nonce = bytes.substr(header_bytes, nonce_bytes);
    envelope.sealed = bytes.substr(header_bytes + nonce_bytes);
    if (!base::is_key_id(envelope.key_id) || envelope.sealed.size() > INT_MAX) return std::nullopt;
    return envelope;
}

bool is_of(const base::EncryptionKey& key, std::string_view check) {
    return std::equal(key.check.begin(), key.check.end(), check.begin(), check.end(),
                      [](std::uint8_t a, char b) { return a == static_cast<std::uint8_t>(b); });
}

using Kind = CipherError::Kind;

CipherError encryption_error(Kind kind, std::string_view before, std::string_view key = {},
                             std::string_view after = {}) {
    return CipherError{kind, std::string(before).append(key).append(after)};
}

}  // namespace

struct RecordCipher::Contexts {
    std::vector<base::Xaes> ciphers;  ///< in the ring's order
    Nonces nonces;
};

RecordCipher::RecordCipher(std::shared_ptr<const base::KeyRing> keys)
    : keys_(std::move(keys)), contexts_(std::make_unique<Contexts>()) {
    for (const auto& key : keys_->keys()) contexts_->ciphers.emplace_back(key.bytes);
}

RecordCipher::~RecordCipher() = default;
RecordCipher::RecordCipher(RecordCipher&&) noexcept = default;
RecordCipher& RecordCipher::operator=(RecordCipher&&) noexcept = default;

Result<std::string, CipherError> RecordCipher::seal(const AssociatedData& part, std::string_view plain) {
    if (plain.size() > INT_MAX - tag_bytes)
        return encryption_error(Kind::failed, "too large to be sealed in one piece");
    const auto nonce = contexts_->nonces.next();
    if (nonce.empty()) return encryption_error(Kind::failed, "no randomness");
    std::string out = header_of(keys_->keys().front());
    const auto associated = associated_data(out, part);
    const auto begin = out.size() + nonce.size();
    out.reserve(begin + plain.size() + tag_bytes);
    out.append(nonce);
    out.resize(begin + plain.size() + tag_bytes);
    const bool sealed = contexts_->ciphers.front().seal(nonce, associated, plain, out.data() + begin);
    if (!sealed) return encryption_error(Kind::failed, "OpenSSL could not seal");
    return out;
}

Result<std::string, CipherError> RecordCipher::open(const AssociatedData& part, std::string_view sealed) {
    const auto envelope = take_apart(sealed);
    if (!envelope)
        return encryption_error(Kind::damaged, "it is damaged, or of a version that this program does not know");
    const auto id = envelope->key_id;
    const auto& keys = keys_->keys();
    if (keys.empty())
        return encryption_error(Kind::no_key, "sealed with key ", id, ", and there is no store.encryption_key_file");
    const auto found = std::find_if(keys.begin(), keys.end(), [&](const auto& key) { return key.id == id; });
    if (found == keys.end())
        return encryption_error(Kind::no_key, "sealed with key ", id, ", which is not in store.encryption_key_file");
    if (!is_of(*found, envelope->check))
        return encryption_error(Kind::other_key, "key ", id,
                                " of store.encryption_key_file is not the one that sealed it");
    std::string plain(envelope->sealed.size() - tag_bytes, '\0');
    auto& cipher = contexts_->ciphers[static_cast<std::size_t>(found - keys.begin())];
    const auto associated = associated_data(envelope->header, part);
    const bool opened = cipher.open(envelope->nonce, associated, envelope->sealed, plain.data());
    if (opened) return plain;
    return encryption_error(Kind::damaged, "what key ", id,
                            " sealed is not what lies there: damaged, altered or moved");
}

}  // namespace oncegate::store
