#pragma once
// The keys that recorded responses are sealed with (store.encryption_key_file): one file of lines KEYID:BASE64,
// read as a whole at the start and whenever it changes. What a key does is in store/encryption/envelope.hpp.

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

/// Whether `id` may name a key: 1 to 32 letters, digits, '.', '_' or '-'. Short enough that no key passes for a name.
bool is_key_id(std::string_view id);

/// One key; its bytes are wiped when it goes.
struct EncryptionKey {
    static constexpr std::size_t size = 32;
    /// Lies beside what was sealed: tells whether a key of this name is the very key, and nothing else about it.
    using Check = std::array<std::uint8_t, 4>;

    EncryptionKey(std::string name, const std::array<std::uint8_t, size>& secret);
    ~EncryptionKey();
    EncryptionKey(EncryptionKey&&) noexcept = default;
    EncryptionKey& operator=(EncryptionKey&&) = delete;

    std::string id;
    std::array<std::uint8_t, size> bytes{};
    Check check{};
};

/// Immutable; any thread.
class KeyRing {
 public:
    /// No key: nothing is sealed, and nothing sealed can be opened.
    KeyRing() = default;

    /// Reads the file at `path`; the error names file and line, never a key.
    static Result<std::shared_ptr<const KeyRing>, Error> load(const std::string& path);

    /// The same of a text; `name` stands for the file in errors.
    static Result<std::shared_ptr<const KeyRing>, Error> parse(std::string_view text, const std::string& name);

    bool empty() const { return keys_.empty(); }
    /// In the file's order: the first seals, all of them open.
    const std::vector<EncryptionKey>& keys() const { return keys_; }

 private:
    Result<void, Error> add_line(std::string_view line);

    std::vector<EncryptionKey> keys_;
};

/// The keys in force, shared by all threads: replaced whole when the file is read again.
class CurrentKeys {
 public:
    CurrentKeys() : keys_(std::make_shared<const KeyRing>()) {}

    /// Grows with each replacement; cheap enough to be asked at every operation.
    std::uint64_t version() const { return version_.load(std::memory_order_acquire); }
    std::shared_ptr<const KeyRing> get() const;
    void replace(std::shared_ptr<const KeyRing> keys);

 private:
    mutable std::mutex mutex_;
    std::shared_ptr<const KeyRing> keys_;
    std::atomic<std::uint64_t> version_{1};
};

}  // namespace oncegate::base
