#pragma once
// A store decorator that caches the finished records returned by claims and lookups. Only peek() reads the cache.
// Claims and lookups always query the underlying store, so callers that accept a cached record must call peek() first.

#include <memory>

#include "store/cache/response_cache.hpp"
#include "store/store.hpp"

namespace oncegate::store {

/// Wraps `store` with `cache`. All io_contexts share the cache, and it must outlive their stores.
std::unique_ptr<Store> make_cached_store(std::unique_ptr<Store> store, ResponseCache& cache);

}  // namespace oncegate::store
