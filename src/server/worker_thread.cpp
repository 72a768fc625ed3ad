#include "server/worker_thread.hpp"

#include <boost/asio/post.hpp>

#include "async/with_timeout.hpp"

namespace oncegate::server {

WorkerThread::WorkerThread(proxy::ProcessContext& shared)
    : stay_(context_.get_executor()),
      shared_(shared),
      services_(context_.get_executor(),
                [this](std::exception_ptr) { shared_.log.debug("a service of a thread ended"); }),
      ending_(context_.get_executor(),
              [this](std::exception_ptr) { shared_.log.error("the drain of a thread broke off"); }) {}

WorkerThread::~WorkerThread() { join(); }

std::uint16_t WorkerThread::listen(const net::BindAddress& address) {
    return listeners_.emplace_back(context_.get_executor(), address).port();
}

void WorkerThread::accept_all() {
    std::size_t position = 0;
    for (auto& listener : listeners_) {
        auto take = [this, position](std::unique_ptr<net::Stream> stream) {
            worker_->tasks.spawn(serve(std::move(stream), position));
        };
        services_.spawn(listener.run(std::move(take), [this] { return proxy::Session::many_are_refused(shared_); }));
        ++position;
    }
}

void WorkerThread::start() {
    accept_all();
    services_.spawn(worker_->leases.run());
    services_.spawn(worker_->deliverer.run());
    thread_ = std::thread([this] { context_.run(); });
}

Task<void> WorkerThread::serve(std::unique_ptr<net::Stream> stream, std::size_t listener) {
    proxy::Session session(*worker_, std::move(stream), listener);
    const auto entry = sessions_.insert(sessions_.end(), &session);
    try {
        co_await session.run();
    } catch (...) {
        sessions_.erase(entry);
        throw;
    }
    sessions_.erase(entry);
}

void WorkerThread::adopt(std::shared_ptr<const proxy::ConfigSnapshot> next) {
    asio::post(context_, [this, next = std::move(next)]() mutable { worker_->adopt(std::move(next)); });
}

void WorkerThread::drain(std::chrono::milliseconds limit) {
    asio::post(context_, [this, limit] { ending_.spawn(wind_down(limit)); });
}

Task<void> WorkerThread::wait_for_tasks(std::chrono::milliseconds limit) {
    const auto until = std::chrono::steady_clock::now() + limit;
    Timer pause(context_.get_executor());
    while (worker_->tasks.size() > 0 && std::chrono::steady_clock::now() < until) {
        // One that was being answered when the drain began may wait for its next request by now.
        for (auto* session : sessions_) session->close_idle();
        pause.expires_after(std::chrono::milliseconds(10));
        co_await pause.async_wait(as_result);
    }
}

Task<void> WorkerThread::wind_down(std::chrono::milliseconds limit) {
    for (auto& listener : listeners_) listener.close();
    co_await wait_for_tasks(limit);
    if (worker_->tasks.size() > 0) {
        shared_.log.warning(
            "the drain time is over: what is under way is cut off; keyed requests that were forwarded become unknown "
            "when their leases pass");
        // Every frame must be gone before the worker that it refers to.
        worker_->tasks.cancel_all();
        co_await worker_->tasks.wait_empty();
    }
    worker_->generation->retire(nullptr);
    services_.cancel_all();
    co_await services_.wait_empty();
    stay_.reset();
    context_.stop();
}

void WorkerThread::join() {
    if (thread_.joinable()) thread_.join();
}

}  // namespace oncegate::server
