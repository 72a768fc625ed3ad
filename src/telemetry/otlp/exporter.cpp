#include "telemetry/otlp/exporter.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "base/clock.hpp"
#include "base/json/document.hpp"
#include "base/random_delay.hpp"
#include "base/text/ascii.hpp"
#include "http/field_values.hpp"

namespace oncegate::telemetry {

using std::chrono::milliseconds;

namespace {

constexpr milliseconds export_interval{200};
constexpr milliseconds min_export_backoff{1'000};
constexpr milliseconds max_export_backoff{15'000};
constexpr std::chrono::seconds export_retry_timeout{60};  ///< The total retry time for one batch.
constexpr milliseconds export_connect_timeout{5'000};
constexpr codec::FetchLimits limits{milliseconds(10'000), milliseconds(10'000), 64U << 10};

/// Returns a random 50% to 100% of `delay`, so that instances do not retry simultaneously.
milliseconds with_jitter(milliseconds delay) { return delay - base::random_delay(delay / 2); }

/// Returns the count in a response such as `{"partialSuccess": {"rejectedSpans": "5"}}`, or 0.
std::size_t rejected_spans(std::string_view body) {
    const auto count = base::json_text_at(body, "/partialSuccess/rejectedSpans").value;
    return base::parse_integer<std::size_t>(count).value_or(0);
}

}  // namespace

SpanExporter::SpanExporter(Executor executor, SpanBuffer& spans, Metrics& metrics, Logger& log, Resource source)
    : spans_(spans), metrics_(metrics), log_(log), source_(std::move(source)), wake_(executor), ended_(executor) {}

void SpanExporter::send_to(const std::optional<config::Tracing>& collector) {
    collector_ = collector;
    has_old_trust_ = pool_ && pool_collector_.server.is_https();
    wake_.notify();
}

void SpanExporter::start(async::Services& services) {
    stopped_ = false;
    const auto step = [this] { return export_spans(); };
    services.every("span export", export_interval, step, {.wakeup = &wake_});
}

Task<async::NextStep> SpanExporter::export_spans() {
    if (std::exchange(has_old_trust_, false) && is_current()) open_pool();
    if (pool_) {
        const bool is_last = !is_current();
        // Retry-After also applies to the batches after the one that the collector has refused.
        if (const auto delay = requested_delay(); !is_last && delay.count() > 0) co_return delay;
        auto batch = spans_.take();
        if (batch.spans > 0) co_await deliver(std::move(batch));
        if (!is_last) co_return is_current() ? export_interval : milliseconds(0);
        pool_.reset();
        resume_at_ = {};
    }
    if (stopping_) {
        stopped_ = true;
        ended_.cancel();
        co_return async::no_more_steps;
    }
    if (!collector_) co_return std::chrono::hours(1);
    co_return open_pool() ? export_interval : max_export_backoff;
}

Task<void> SpanExporter::finish(milliseconds timeout) {
    stopping_ = true;
    wake_.notify();
    if (stopped_) co_return;
    ended_.expires_after(timeout);
    co_await ended_.async_wait(as_result);
    if (!stopped_) log_.warning("tracing: timed out exporting the remaining spans at shutdown");
}

bool SpanExporter::open_pool() {
    last_error_.clear();
    upstream::PoolOptions options;
    options.servers.push_back(collector_->server);
    options.connect = export_connect_timeout;
    options.max_connections = 1;
    if (collector_->server.scheme == base::Endpoint::Scheme::https) {
        auto tls = net::TlsClient::load({});
        if (tls.has_error()) {
            log_status(tls.error().message);
            return false;
        }
        options.tls = std::move(*tls);
    }
    pool_collector_ = *collector_;
    pool_.emplace(ended_.get_executor(), std::move(options));
    return true;
}

Task<void> SpanExporter::deliver(SpanBuffer::Batch batch) {
    const auto body = export_request(batch.text, source_);
    const auto deadline = base::SteadyClock::now() + export_retry_timeout;
    SendResult result;
    for (auto backoff = min_export_backoff;; backoff = std::min(backoff * 2, max_export_backoff)) {
        result = co_await send(body, batch.spans);
        const auto wait = std::max<milliseconds>(with_jitter(backoff), requested_delay());
        if (!result.may_retry || !is_current() || base::SteadyClock::now() + wait > deadline) break;
        co_await wake_.wait(wait);
    }
    metrics_.spans_sent += result.accepted_spans;
    metrics_.spans_dropped += batch.spans - result.accepted_spans;
}

milliseconds SpanExporter::requested_delay() const {
    return std::max(milliseconds(0), std::chrono::ceil<milliseconds>(resume_at_ - base::SteadyClock::now()));
}

Task<SpanExporter::SendResult> SpanExporter::send(const std::string& body, std::size_t spans) {
    http::RequestHead head{
        "POST", pool_collector_.target, http::HttpVersion::http11, {{"Content-Type", "application/json"}}};
    head.fields.add("User-Agent", fmt::format("oncegate/{}", source_.version));
    const auto response = co_await upstream::fetch(*pool_, std::move(head), body, limits);
    if (!response) {
        log_status(response.error().message);
        co_return SendResult{.may_retry = true};
    }
    const auto& authority = pool_collector_.server.authority;
    const auto status = response->head.status;
    if (status < 300) {
        const auto rejected = std::min(rejected_spans(response->body), spans);
        log_status(rejected > 0 ? fmt::format("{}: some spans were rejected", authority) : "");
        co_return SendResult{.accepted_spans = spans - rejected};
    }
    log_status(fmt::format("{}: status {}", authority, status));
    // The OTLP/HTTP specification lists the retryable statuses.
    if (status != 429 && status != 502 && status != 503 && status != 504) co_return SendResult();
    resume_at_ = base::SteadyClock::now() + http::retry_after(response->head.fields, base::unix_time_ms() / 1000);
    co_return SendResult{.may_retry = true};
}

void SpanExporter::log_status(const std::string& error) {
    if (error == last_error_) return;
    last_error_ = error;
    if (error.empty()) return log_.info("tracing: span export recovered");
    log_.warn_throttled("tracing", fmt::format("export to collector failed: {}; spans may be dropped", error));
}

}  // namespace oncegate::telemetry
