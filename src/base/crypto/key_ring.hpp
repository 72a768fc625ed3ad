#pragma once
// Encryption keys for stored records. The file named by `store.encryption_key_file` has one KEYID:BASE64 entry per
// line. See store/encryption/envelope.hpp for how the keys are used.

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.hpp"

namespace oncegate::base {

/// Returns true if `id` consists of 1 to 32 letters, digits, '.', '_' or '-'. The length limit ensures that a
/// base64-encoded key is never mistaken for an ID.
bool is_key_id(std::string_view id);

/// A named 256-bit key. The key material is wiped on destruction.
struct EncryptionKey {
    static constexpr std::size_t size = 32;
    /// A short checksum of the encryption key. It is stored with each ciphertext, so that decryption can detect that
    /// the same key ID now refers to a different key.
    using Check = std::array<std::uint8_t, 4>;

    EncryptionKey(std::string name, const std::array<std::uint8_t, size>& secret);
    ~EncryptionKey();
    EncryptionKey(EncryptionKey&&) noexcept = default;
    EncryptionKey& operator=(EncryptionKey&&) = delete;

    std::string id;
    std::array<std::uint8_t, size> bytes{};
    Check check{};
};

/// An immutable list of keys that can be shared between threads.
class KeyRing {
 public:
    /// Creates an empty key ring, which disables encryption and decryption.
    KeyRing() = default;

    /// Reads the key file at `path`. Errors include the file name and line number but never key material.
    static Result<std::shared_ptr<const KeyRing>, Error> load(const std::string& path);

    /// Parses the contents of a key file. `name` is the file name to use in error messages.
    static Result<std::shared_ptr<const KeyRing>, Error> parse(std::string_view text, const std::string& name);

    bool empty() const { return keys_.empty(); }
    /// Returns the keys in file order. The first key is used for encryption; all keys can decrypt.
    const std::vector<EncryptionKey>& keys() const { return keys_; }

 private:
    Result<void, Error> add_line(std::string_view line);

    std::vector<EncryptionKey> keys_;
};

/// Holds the active key ring, which is replaced atomically when the key file is reloaded. Thread-safe.
class CurrentKeys {
 public:
    CurrentKeys() : keys_(std::make_shared<const KeyRing>()) {}

    /// Returns a counter that increases whenever the key ring is replaced. Reading the counter takes no lock, so
    /// callers can check before every operation whether their cached key ring is out of date.
    std::uint64_t version() const { return version_.load(std::memory_order_acquire); }
    std::shared_ptr<const KeyRing> get() const;
    void replace(std::shared_ptr<const KeyRing> keys);

 private:
    mutable std::mutex mutex_;
    std::shared_ptr<const KeyRing> keys_;
    std::atomic<std::uint64_t> version_{1};
};

}  // namespace oncegate::base
