#pragma once
// Lets several event loops share one batcher. With a batcher each, more threads would mean smaller commits, and the
// database would need several times the CPU time for the same load.

#include <atomic>
#include <functional>
#include <memory>
#include <thread>

#include "store/store.hpp"

namespace oncegate::store {

/// Lets other event loops call a Store. The store and its event loop must keep running for as long as they do.
class SharedStore {
 public:
    SharedStore(Executor executor, Store& store) : executor_(std::move(executor)), store_(store) {}

    /// Returns a store for the event loop of `executor`, which passes on its calls in their order. A call whose caller
    /// is cancelled still runs. The store must be destroyed before that event loop and this object.
    std::unique_ptr<Store> connect(Executor executor);

 private:
    class Client;

    Executor executor_;
    Store& store_;
    std::atomic<bool> is_reachable_ = false;
};

/// Runs one Store on a thread of its own. The thread does not take part in a drain: it runs until this object
/// is destroyed.
class StoreThread {
 public:
    /// Calls `make_store` with the executor of the new thread. Throws std::system_error if the thread cannot start.
    explicit StoreThread(const std::function<std::unique_ptr<Store>(Executor)>& make_store);
    ~StoreThread();

    /// See SharedStore::connect().
    std::unique_ptr<Store> connect(Executor executor) { return shared_.connect(std::move(executor)); }

 private:
    asio::io_context context_{1};
    std::unique_ptr<Store> store_;
    SharedStore shared_{context_.get_executor(), *store_};
    std::thread thread_;
};

/// Returns a store that runs its calls on `own`, or on `other` while the server refuses `own` its only connection for
/// lack of slots. The returned store must outlive its calls.
std::unique_ptr<Store> with_fallback(std::unique_ptr<Store> own, std::unique_ptr<Store> other);

}  // namespace oncegate::store
