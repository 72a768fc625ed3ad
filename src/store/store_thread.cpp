#include "store/store_thread.hpp"

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/executor_work_guard.hpp>
#include <boost/asio/post.hpp>
#include <mutex>

#include "async/event.hpp"

namespace oncegate::store {

class StoreThread::Client final : public Store {
 public:
    Client(StoreThread& thread, Executor executor) : thread_(thread) { caller_->executor = executor; }
    ~Client() override {
        const std::lock_guard lock(caller_->mutex);
        caller_->executor.reset();
    }
    Client(const Client&) = delete;
    Client& operator=(const Client&) = delete;

    Task<CallResult> submit(Call&& call) override { return forward(std::move(call)); }
    bool reachable() const override { return thread_.is_reachable_; }

 private:
    using Reply = async::OneShot<CallResult>;
    /// A call can end after the caller's event loop has been destroyed. `executor` is empty in that case.
    struct Caller {
        std::mutex mutex;
        std::optional<Executor> executor;
    };

    Task<CallResult> forward(Call call) {
        const auto reply = std::make_shared<Reply>(*caller_->executor);
        asio::post(thread_.context_, [&thread = thread_, sent = std::move(call), caller = caller_,
                                      weak = std::weak_ptr(reply)]() mutable {
            start(thread, std::move(sent), std::move(caller), std::move(weak));
        });
        co_return co_await reply->get();
    }

    /// Runs on the store's thread, which must not own `reply`, because its timer belongs to the caller's event loop.
    static void start(StoreThread& thread, Call&& call, std::shared_ptr<Caller> caller, std::weak_ptr<Reply> reply) {
        auto send_reply = [&thread, to = std::move(caller), weak = std::move(reply)](const std::exception_ptr& error,
                                                                                     CallResult result) {
            if (error) result = maybe_applied(StoreError::Kind::unreachable, "the store call ended with an exception");
            thread.is_reachable_ = thread.store_->reachable();
            const std::lock_guard lock(to->mutex);
            if (!to->executor) return;
            asio::post(*to->executor, [weak, value = std::move(result)]() mutable {
                if (const auto waiting = weak.lock()) waiting->set(std::move(value));
            });
        };
        asio::co_spawn(thread.context_.get_executor(), run(*thread.store_, std::move(call)), std::move(send_reply));
    }

    static Task<CallResult> run(Store& store, Call call) {
        auto running = store.submit(std::move(call));
        co_return co_await std::move(running);
    }

    StoreThread& thread_;
    std::shared_ptr<Caller> caller_ = std::make_shared<Caller>();
};

StoreThread::StoreThread(const std::function<std::unique_ptr<Store>(Executor)>& make_store)
    : store_(make_store(context_.get_executor())),
      thread_([this, work = asio::make_work_guard(context_)] { context_.run(); }) {}

StoreThread::~StoreThread() {
    context_.stop();
    thread_.join();
}

std::unique_ptr<Store> StoreThread::connect(Executor executor) { return std::make_unique<Client>(*this, executor); }

}  // namespace oncegate::store
