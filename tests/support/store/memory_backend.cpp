#include "support/store/memory_backend.hpp"

#include <algorithm>
#include <boost/asio/post.hpp>
#include <stdexcept>
#include <utility>

#include "async/event.hpp"
#include "async/task.hpp"
#include "store/sqlite/session.hpp"
#include "support/store/sqlite_session.hpp"

namespace oncegate::test {

namespace asio = boost::asio;
using store::CallResult;

namespace {

template <class T>
T value_or_throw(store::StoreResult<T> result) {
    if (!result) throw std::runtime_error(result.error().detail);
    return std::move(*result);
}

}  // namespace

struct MemoryDatabase::Waiter {
    explicit Waiter(const Executor& owner) : executor(owner), resumed(owner) {}
    Executor executor;
    async::OneShot<bool> resumed;
};

class MemoryBackend final : public store::Backend {
 public:
    MemoryBackend(MemoryDatabase& database, Executor executor) : database_(database), executor_(std::move(executor)) {}

    Task<std::vector<CallResult>> apply(store::Batch& batch) override {
        co_await wait_while_paused();
        co_return database_.apply(batch);
    }

 private:
    Task<void> wait_while_paused() {
        std::shared_ptr<MemoryDatabase::Waiter> waiter;
        {
            const std::lock_guard lock(database_.mutex_);
            if (database_.paused_) {
                waiter = std::make_shared<MemoryDatabase::Waiter>(executor_);
                database_.waiters_.push_back(waiter);
            }
        }
        if (waiter) co_await waiter->resumed.get();
    }

    MemoryDatabase& database_;
    Executor executor_;
};

MemoryDatabase::MemoryDatabase() : session_(open_memory_session()) {}
MemoryDatabase::~MemoryDatabase() = default;

std::unique_ptr<store::Backend> MemoryDatabase::connect(Executor executor) {
    return std::make_unique<MemoryBackend>(*this, std::move(executor));
}

std::int64_t MemoryDatabase::now_ms() const {
    const std::lock_guard lock(mutex_);
    return now_ms_;
}

void MemoryDatabase::advance(store::milliseconds duration) {
    const std::lock_guard lock(mutex_);
    now_ms_ += duration.count();
}

void MemoryDatabase::fail_next(store::StoreError error, When when, std::string_view operation, std::size_t times) {
    const std::lock_guard lock(mutex_);
    failures_.push_back({std::move(error), when, std::string(operation), times});
}

void MemoryDatabase::fail_always(store::StoreError error) {
    const std::lock_guard lock(mutex_);
    outage_ = std::move(error);
}

void MemoryDatabase::recover() {
    const std::lock_guard lock(mutex_);
    outage_.reset();
    failures_.clear();
}

void MemoryDatabase::before_takeover(std::function<void()> action) {
    const std::lock_guard lock(mutex_);
    before_takeover_ = std::move(action);
}

void MemoryDatabase::pause() {
    const std::lock_guard lock(mutex_);
    paused_ = true;
}

void MemoryDatabase::resume() {
    std::vector<std::shared_ptr<Waiter>> resumed;
    {
        const std::lock_guard lock(mutex_);
        paused_ = false;
        resumed.swap(waiters_);
    }
    for (auto& waiter : resumed) {
        const auto executor = waiter->executor;
        asio::post(executor, [waiter] { waiter->resumed.set(true); });
    }
}

std::size_t MemoryDatabase::blocked_calls() const {
    const std::lock_guard lock(mutex_);
    return waiters_.size();
}

std::size_t MemoryDatabase::call_count(std::string_view operation) const {
    const std::lock_guard lock(mutex_);
    const auto found = call_counts_.find(operation);
    return found == call_counts_.end() ? 0 : found->second;
}

std::size_t MemoryDatabase::batches() const {
    const std::lock_guard lock(mutex_);
    return batches_;
}

std::size_t MemoryDatabase::records() const { return ids().size(); }
std::vector<store::RecordId> MemoryDatabase::ids() const { return select_ids("SELECT id FROM records ORDER BY id"); }
std::size_t MemoryDatabase::chunks() const { return select_ids("SELECT id FROM chunks").size(); }

std::vector<store::RecordId> MemoryDatabase::select_ids(std::string_view sql) const {
    const std::lock_guard lock(mutex_);
    auto& connection = session_->connection();
    const auto read = [](store::RowReader& row) { return row.full_id(); };
    return value_or_throw(connection.query_all(value_or_throw(connection.prepare(sql)), read));
}

std::vector<CallResult> MemoryDatabase::apply(const store::Batch& batch) {
    const auto is_takeover = [](const store::Call& operation) {
        const auto* claim = std::get_if<store::TryClaim>(&operation);
        return claim != nullptr && claim->take_over_unknown;
    };
    std::unique_lock lock(mutex_);
    if (before_takeover_ && std::ranges::any_of(batch, is_takeover)) {
        const auto action = std::exchange(before_takeover_, nullptr);
        lock.unlock();
        action();
        lock.lock();
    }
    if (store::is_batched(batch.front())) ++batches_;
    std::vector<CallResult> results;
    for (const auto& operation : batch) results.push_back(apply_or_fail(operation));
    return results;
}

CallResult MemoryDatabase::apply_or_fail(const store::Call& call) {
    const auto apply = [&] { return std::move(apply_batch(*session_, {call}, now_ms_).front()); };
    const auto name = store::call_name(call);
    ++call_counts_[std::string(name)];
    if (outage_) return *outage_;
    for (auto failure = failures_.begin(); failure != failures_.end(); ++failure) {
        if (!failure->operation.empty() && failure->operation != name) continue;
        auto error = failure->error;
        const auto when = failure->when;
        if (--failure->times == 0) failures_.erase(failure);
        if (when == When::after_applying) apply();
        return error;
    }
    return apply();
}

}  // namespace oncegate::test
