#pragma once
// Lets several event loops share one batcher. With a batcher each, more threads would mean smaller commits, and the
// database would need several times the CPU time for the same load.

#include <atomic>
#include <functional>
#include <memory>
#include <thread>

#include "store/store.hpp"

namespace oncegate::store {

/// Runs one Store on a thread of its own. The thread does not take part in a drain: it runs until this object
/// is destroyed.
class StoreThread {
 public:
    /// Calls `make_store` with the executor of the new thread. Throws std::system_error if the thread cannot start.
    explicit StoreThread(const std::function<std::unique_ptr<Store>(Executor)>& make_store);
    ~StoreThread();

    /// Returns a store for the event loop of `executor`, which passes its calls to this thread in their order. A call
    /// whose caller is cancelled still runs. The store must be destroyed before that event loop and this object.
    std::unique_ptr<Store> connect(Executor executor);

 private:
    class Client;

    asio::io_context context_{1};
    std::unique_ptr<Store> store_;
    std::atomic<bool> is_reachable_ = false;
    std::thread thread_;
};

}  // namespace oncegate::store
