#pragma once
// Encryption at rest: a store that hands on recorded responses and kept requests sealed, and opens what it is
// given back. What is below knows nothing of it; above are plain records alone. Sealed are a response's status, reason,
// fields and body, and a request's head and body. In the clear stays what the store works with: id, route, fingerprint,
// state, attempt, times, the reason of a state, lengths, and a message's place in its order; and checkpoints, which
// upstreams write and read by SQL.

#include <memory>

#include "base/crypto/key_ring.hpp"
#include "store/batcher.hpp"
#include "store/store.hpp"

namespace oncegate::store {

/// Over `below`, with whatever `keys` (which must outlive it) holds at each operation; while that is empty, everything
/// is stored as it is. Records that lie unsealed are read in any case: encryption can be switched on at any time,
/// and keys say nothing about who wrote a record. Whether there are keys must not change while a response is being
/// stored.
///
/// A record that cannot be opened is StoreError::Kind::unreadable, which is also told to `observer`. A kept request
/// that cannot be is told alone, and left out of what DequeueDue gives.
std::unique_ptr<Store> make_encrypted_store(std::unique_ptr<Store> below, const base::CurrentKeys& keys,
                                            StoreObserver& observer);

}  // namespace oncegate::store
