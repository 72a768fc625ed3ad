#include "store/store_thread.hpp"

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/executor_work_guard.hpp>
#include <boost/asio/post.hpp>
#include <mutex>

#include "async/event.hpp"
#include "async/exit_on_exception.hpp"
#include "base/clock.hpp"

namespace oncegate::store {
namespace {

class FallbackStore final : public Store {
 public:
    FallbackStore(std::unique_ptr<Store> own, std::unique_ptr<Store> other)
        : own_(std::move(own)), other_(std::move(other)) {}

    /// A call is copied only while `own_` has no connection, so the batch that finds its connection lost still fails.
    Task<CallResult> submit(Call&& call) override {
        if (own_->reachable()) return own_->submit(std::move(call));
        return base::SteadyClock::now() < retry_at_ ? other_->submit(std::move(call)) : try_both(std::move(call));
    }
    bool reachable() const override { return own_->reachable() || other_->reachable(); }

 private:
    /// Each refusal counts as a store error, and the server logs it.
    static constexpr std::chrono::seconds retry_interval{15};

    Task<CallResult> try_both(Call call) {
        auto result = co_await own_->submit(Call(call));
        const auto* error = std::get_if<StoreError>(&result);
        if (error == nullptr || !error->lacks_slots) co_return result;
        retry_at_ = base::SteadyClock::now() + retry_interval;
        co_return co_await other_->submit(std::move(call));
    }

    std::unique_ptr<Store> own_;
    std::unique_ptr<Store> other_;
    base::SteadyClock::time_point retry_at_;
};

}  // namespace

class SharedStore::Client final : public Store {
 public:
    Client(SharedStore& shared, Executor executor) : shared_(shared) { caller_->executor = executor; }
    ~Client() override {
        const std::lock_guard lock(caller_->mutex);
        caller_->executor.reset();
    }
    Client(const Client&) = delete;
    Client& operator=(const Client&) = delete;

    Task<CallResult> submit(Call&& call) override { return forward(std::move(call)); }
    bool reachable() const override { return shared_.is_reachable_; }

 private:
    using Reply = async::OneShot<CallResult>;
    /// A call can end after the caller's event loop has been destroyed. `executor` is empty in that case.
    struct Caller {
        std::mutex mutex;
        std::optional<Executor> executor;
    };

    Task<CallResult> forward(Call call) {
        const auto reply = std::make_shared<Reply>(*caller_->executor);
        asio::post(shared_.executor_, [&shared = shared_, sent = std::move(call), caller = caller_,
                                       weak = std::weak_ptr(reply)]() mutable {
            start(shared, std::move(sent), std::move(caller), std::move(weak));
        });
        co_return co_await reply->get();
    }

    /// Runs on the store's thread, which must not own `reply`, because its timer belongs to the caller's event loop.
    static void start(SharedStore& shared, Call&& call, std::shared_ptr<Caller> caller, std::weak_ptr<Reply> reply) {
        auto send_reply = [&shared, to = std::move(caller), weak = std::move(reply)](const std::exception_ptr& error,
                                                                                     CallResult result) {
            async::exit_on_exception("store call", error);
            shared.is_reachable_ = shared.store_.reachable();
            const std::lock_guard lock(to->mutex);
            if (!to->executor) return;
            asio::post(*to->executor, [weak, value = std::move(result)]() mutable {
                if (const auto waiting = weak.lock()) waiting->set(std::move(value));
            });
        };
        asio::co_spawn(shared.executor_, run(shared.store_, std::move(call)), std::move(send_reply));
    }

    static Task<CallResult> run(Store& store, Call call) {
        try {
            co_return co_await store.submit(std::move(call));
        } catch (const std::exception& error) {
            co_return maybe_applied(StoreError::Kind::unreachable, error.what());
        }
    }

    SharedStore& shared_;
    std::shared_ptr<Caller> caller_ = std::make_shared<Caller>();
};

StoreThread::StoreThread(const std::function<std::unique_ptr<Store>(Executor)>& make_store)
    : store_(make_store(context_.get_executor())),
      thread_([this, work = asio::make_work_guard(context_)] { context_.run(); }) {}

StoreThread::~StoreThread() {
    context_.stop();
    thread_.join();
}

std::unique_ptr<Store> SharedStore::connect(Executor executor) { return std::make_unique<Client>(*this, executor); }

std::unique_ptr<Store> with_fallback(std::unique_ptr<Store> own, std::unique_ptr<Store> other) {
    return std::make_unique<FallbackStore>(std::move(own), std::move(other));
}

}  // namespace oncegate::store
