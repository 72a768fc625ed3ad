#pragma once
// How one value is sealed: AES-256-GCM over its bytes, with what it is a part of as associated data, under a key
// of its own derived from the file's key and a random 192-bit nonce (xaes.hpp). Why not the file's key itself with a
// random 96-bit nonce: SP 800-38D §8.3 ends that after 2^32 values, which at a thousand small responses a second (head
// and body: two values each) is a month. So no number of records makes a rotation necessary; one is due when a key may
// have become known.
//
// Nothing is padded: the length of what was sealed shows.

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/crypto/key_ring.hpp"
#include "base/result.hpp"
#include "core/record/record.hpp"

namespace oncegate::store {

/// What a value is: it can be opened as nothing else.
struct AssociatedData {
    enum class Kind : std::uint8_t { head = 1, body = 2, piece = 3, request_head = 4, request_body = 5 };
    Kind kind = Kind::head;
    core::RecordId id{};
    std::int64_t created_ms = 0;  ///< with `attempt`: whose response it is; not with requests
    std::uint32_t attempt = 1;
    std::uint32_t number = 0;      ///< a piece's position; a head's number of pieces
    std::uint64_t body_bytes = 0;  ///< with a head
};

/// Why a value was not sealed or opened, for the log: names a key, never content.
struct CipherError {
    enum class Kind : std::uint8_t {
        failed,     ///< nothing was sealed: no randomness, or too large
        no_key,     ///< no key of that name
        other_key,  ///< the key of that name is not the one that sealed
        damaged,    ///< not what was sealed for this part
    };
    Kind kind = Kind::failed;
    std::string detail;
};

/// Seals and opens with the keys of one ring. Not thread-safe: it keeps OpenSSL's contexts from value to value.
class RecordCipher {
 public:
    explicit RecordCipher(std::shared_ptr<const base::KeyRing> keys);
    ~RecordCipher();
    RecordCipher(RecordCipher&&) noexcept;
    RecordCipher& operator=(RecordCipher&&) noexcept;

    const base::KeyRing& keys() const { return *keys_; }

    /// Version, key id, key check and nonce; the value, encrypted; the tag. With the ring's first key: there must be
    /// one.
    Result<std::string, CipherError> seal(const AssociatedData& part, std::string_view plain);

    /// What seal() was given, or why it cannot be had: no such key, another key of that name, or bytes that are not
    /// what was sealed for this part.
    Result<std::string, CipherError> open(const AssociatedData& part, std::string_view sealed);

 private:
    struct Contexts;
    std::shared_ptr<const base::KeyRing> keys_;
    std::unique_ptr<Contexts> contexts_;
};

}  // namespace oncegate::store
