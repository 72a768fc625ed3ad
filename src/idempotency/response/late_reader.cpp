#include "idempotency/response/late_reader.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "async/child_task.hpp"
#include "http/routing/rewrite.hpp"
#include "idempotency/delivery/null_stream.hpp"
#include "proxy/date.hpp"

namespace oncegate::idempotency {

namespace {

constexpr std::chrono::milliseconds min_late_window{60'000};
constexpr std::chrono::milliseconds late_window_in_drain{2'000};

class LateReader {
 public:
    LateReader(Recorder& ended, upstream::PooledConnection connection, std::optional<Recording> partial)
        : config_(ended.request().worker_config),
          stream_(ended.request().head()),
          client_(stream_, config_.config().server),
          request_{ended.request().process, config_, client_, info_, ended.request().route_index},
          fingerprint_(ended.fingerprint()),
          recorder_(ended.engine(), request_, fingerprint_, std::move(ended.claim())),
          recording_(std::move(partial)),
          preemption_(config_.pool(request_.route.upstream).permits()),
          connection_(std::move(connection)) {
        info_.key_hash = ended.request().info.key_hash;
        info_.tracing.span = ended.request().info.tracing.span;
    }

    static Task<void> run(std::unique_ptr<LateReader> reader) { co_await reader->record(); }

 private:
    Task<void> record() {
        auto reading = async::on_exception(read_within_window(), [this] { return disconnect(); });
        const bool complete = co_await std::move(reading);
        if (!complete) co_return;
        request_.warn("late response on route",
                      fmt::format("upstream response (status {}) arrived after the timeout; key_hash {}",
                                  recording_->response().status, info_.key_hash));
        co_await recording_->finish(recorder_);
    }

    /// Returns true if the whole response has arrived.
    Task<bool> read_within_window() {
        watchdog_.emplace(recorder_.engine().executor, cancel_when_due());
        const bool complete = co_await read();
        co_await disconnect();
        co_return complete;
    }

    Task<bool> read() {
        auto& source = connection_->request();
        std::optional<http::ResponseHead> received;
        while (!recording_ && !received) {
            auto head = co_await source.read_head(request_.response_timeout() + window_);
            if (!head || head->status == 101) co_return false;
            if (head->status >= 200) received = std::move(*head);
        }
        if (received) client_.mark_if_private(received->fields);
        for (;;) {
            const auto part = co_await source.read(window_, 1);
            if (!part) co_return false;
            if (!recording_) start_recording(*received, part->data);
            co_await recording_->body().add(request_, part->data);
            if (!part->last) continue;
            recording_->set_trailers(*request_.route.policy, source.trailers());
            co_return true;
        }
    }

    void start_recording(const http::ResponseHead& received, std::string_view first_part) {
        ResponseOutcome outcome(request_, received, std::nullopt);
        outcome.examine(received, first_part);
        recording_.emplace(recorder_, http::for_client(received, proxy::http_date_now()), std::move(outcome));
    }

    Task<void> cancel_when_due() {
        auto& draining = recorder_.engine().draining;
        co_await preemption_.signal.get_within(window_, &draining);
        const auto grace = std::min(late_window_in_drain, request_.server().timeouts.drain / 2);
        if (draining.is_set()) co_await preemption_.signal.get_within(grace);
        if (connection_) connection_->request().cancel();
    }

    Task<void> disconnect() {
        if (connection_) std::move(*connection_).finish();
        connection_.reset();
        preemption_.signal.set(true);
        if (watchdog_) co_await watchdog_->join();
    }

    const proxy::WorkerConfig config_;  ///< This copy keeps the pool and the route valid across a reload.
    NullServerStream stream_;
    proxy::Downstream client_;
    telemetry::RequestInfo info_;
    proxy::RequestContext request_;
    const std::chrono::milliseconds window_ = std::max(min_late_window, request_.response_timeout());
    core::Fingerprint fingerprint_;
    Recorder recorder_;
    std::optional<Recording> recording_;
    async::Semaphore::Preemption preemption_;
    std::optional<upstream::PooledConnection> connection_;
    std::optional<async::ChildTask> watchdog_;
};

}  // namespace

void read_late_response(Recorder& ended, upstream::PooledConnection connection, std::optional<Recording> partial) {
    auto reader = std::make_unique<LateReader>(ended, std::move(connection), std::move(partial));
    ended.engine().tasks.spawn(LateReader::run(std::move(reader)));
}

}  // namespace oncegate::idempotency
