#pragma once
// A store whose finished records are remembered by the process: peek() answers from memory, and whatever else comes
// back finished is remembered for the next one. Everything passes to the store behind it otherwise. A claim or look-up
// asks that store always: who peeks first has its answer sooner than any claim could give it, and who does not means to
// ask.

#include <memory>

#include "async/task.hpp"
#include "store/cache/response_cache.hpp"
#include "store/store.hpp"

namespace oncegate::store {

/// `cache` is shared by the stores of all io_contexts and outlives them.
std::unique_ptr<Store> make_cached_store(std::unique_ptr<Store> behind, ResponseCache& cache);

/// Tells `cache` what was withdrawn, for as long as it is not cancelled; one for the process. Without it the cache
/// answers nothing. Both must outlive it.
Task<void> poll_invalidations(Store& store, ResponseCache& cache);

}  // namespace oncegate::store
