#pragma once
// Sends spans to a collector, as OTLP over HTTP: what came together goes together, a few times a second. A collector
// that is away is asked again with growing pauses, and spans are dropped meanwhile.

#include <chrono>
#include <memory>
#include <optional>

#include "async/task.hpp"
#include "config/config.hpp"
#include "telemetry/logger.hpp"
#include "telemetry/metrics.hpp"
#include "telemetry/otlp/encoder.hpp"
#include "telemetry/otlp/span_buffer.hpp"
#include "upstream/fetch.hpp"

namespace oncegate::telemetry {

/// On the executor's thread only. What it is made of must outlive it.
class SpanExporter {
 public:
    SpanExporter(Executor executor, SpanBuffer& spans, Metrics& metrics, Logger& log, Resource source);

    /// From now on spans go there; nothing: nowhere. What was made before still goes where it was meant for.
    void send_to(const std::optional<config::Tracing>& collector);

    /// Ends after finish().
    Task<void> run();

    /// No more spans come: what is there is sent once, and what cannot be is dropped. Returns when that is done, or
    /// after `limit`.
    Task<void> finish(std::chrono::milliseconds limit);

 private:
    enum class SendResult : std::uint8_t { accepted, rejected, retry };

    /// Serves one collector until another is wanted.
    Task<void> serve(config::Tracing collector);
    Task<void> deliver(upstream::Pool& pool, const config::Tracing& collector, SpanBuffer::Batch batch);
    Task<SendResult> send(upstream::Pool& pool, const config::Tracing& collector, const std::string& body);
    /// Tells the operator of a change alone. `error` begins with the collector's name; empty: there is none.
    void log_status(const std::string& error);
    Task<void> pause(std::chrono::milliseconds time);
    bool is_current(const config::Tracing& collector) const { return !stopping_ && collector_ == collector; }

    SpanBuffer& spans_;
    Metrics& metrics_;
    Logger& log_;
    Resource source_;
    std::optional<config::Tracing> collector_;
    Timer wake_;
    Timer ended_;
    std::string last_error_;              ///< about the present collector; empty: it takes spans
    std::chrono::seconds retry_after_{};  ///< by its last answer
    bool stopping_ = false;
    bool stopped_ = true;
};

}  // namespace oncegate::telemetry
