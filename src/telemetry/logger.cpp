#include "telemetry/logger.hpp"

#include <spdlog/logger.h>
#include <spdlog/sinks/base_sink.h>

#include <boost/json/serialize.hpp>
#include <boost/json/string.hpp>
#include <map>
#include <mutex>
#include <utility>

#include "telemetry/log_sink.hpp"

namespace oncegate::telemetry {

namespace {

using std::chrono::milliseconds;
using std::chrono::steady_clock;

/// For a reader that is only slow. One that has stopped is not waited for again until it goes on.
constexpr milliseconds log_write_timeout{10};

class StandardError final : public spdlog::sinks::base_sink<std::mutex> {
 public:
    std::atomic<std::uint64_t> dropped = 0;

 private:
    void sink_it_(const spdlog::details::log_msg& message) override {
        spdlog::memory_buf_t line;
        formatter_->format(message, line);
        const auto written = output_.write({line.data(), line.size()}, held_up_ ? milliseconds(0) : log_write_timeout);
        held_up_ = written.end == LogSink::End::held_up;
        if (written.end != LogSink::End::whole) ++dropped;
    }
    void flush_() override {}

    LogSink output_ = LogSink::standard_error();
    bool held_up_ = false;
};

spdlog::level::level_enum threshold(config::Log::Level level) {
    switch (level) {
        case config::Log::Level::debug: return spdlog::level::debug;
        case config::Log::Level::info: return spdlog::level::info;
        case config::Log::Level::warning: return spdlog::level::warn;
        case config::Log::Level::error: return spdlog::level::err;
    }
    std::abort();
}

}  // namespace

struct Logger::Sink {
    struct Topic {
        steady_clock::time_point last{};
        std::size_t left_out = 0;
    };

    explicit Sink(const config::Log& options) : format(options.format), configured(threshold(options.level)) {
        logger.set_level(configured);
        details.set_level(spdlog::level::debug);
        const bool json = format == config::Log::Format::json;
        logger.set_pattern(
            json ? R"({"time":"%Y-%m-%dT%H:%M:%S.%eZ","level":"%l","message":%v})" : "%Y-%m-%dT%H:%M:%S.%eZ %l %v",
            spdlog::pattern_time_type::utc);
    }

    void write(spdlog::logger& to, spdlog::level::level_enum level, std::string_view message) const {
        if (!to.should_log(level)) return;
        if (format == config::Log::Format::json) {
            const std::string quoted = boost::json::serialize(boost::json::string_view(message.data(), message.size()));
            to.log(level, spdlog::string_view_t(quoted.data(), quoted.size()));
        } else {
            to.log(level, spdlog::string_view_t(message.data(), message.size()));
        }
    }
    void write(spdlog::level::level_enum level, std::string_view message) {
        end_attention_in_time();
        write(logger, level, message);
    }

    void end_attention_in_time() {
        if (!attending.load(std::memory_order_relaxed)) return;
        const std::lock_guard lock(mutex);
        if (steady_clock::now() >= attention.until) look_at(Attention());
    }
    /// Under the lock.
    void look_at(Attention next) {
        attention = std::move(next);
        logger.set_level(attention.level ? threshold(*attention.level) : configured);
        attending = attention.level || !attention.route.empty();
    }

    std::shared_ptr<StandardError> output = std::make_shared<StandardError>();
    spdlog::logger logger{"oncegate", output};
    spdlog::logger details{"details", output};
    config::Log::Format format;
    spdlog::level::level_enum configured;
    std::mutex mutex{};  ///< guards the next two
    std::map<std::string, Topic, std::less<>> topics{};
    Attention attention{};
    std::atomic<bool> attending = false;
};

Logger::Logger(const config::Log& options) : sink_(std::make_unique<Sink>(options)) {}

Logger::~Logger() = default;

void Logger::debug(std::string_view message) { sink_->write(spdlog::level::debug, message); }
void Logger::info(std::string_view message) { sink_->write(spdlog::level::info, message); }
void Logger::warning(std::string_view message) { sink_->write(spdlog::level::warn, message); }
void Logger::limited(std::string_view topic, std::string_view message) {
    std::string line;
    {
        const std::lock_guard lock(sink_->mutex);
        auto& known = sink_->topics[std::string(topic)];
        const auto now = steady_clock::now();
        if (now - known.last < std::chrono::seconds(1)) {
            ++known.left_out;
            return;
        }
        line.append(topic).append(": ").append(message);
        if (known.left_out > 0) line.append(" (and ").append(std::to_string(known.left_out)).append(" more)");
        known = Sink::Topic{now, 0};
    }
    warning(line);
}

void Logger::audit(std::string_view json) {
    std::string line = sink_->format == config::Log::Format::json ? "\"audit\",\"audit\":" : "audit ";
    line.append(json);
    sink_->details.log(spdlog::level::info, spdlog::string_view_t(line.data(), line.size()));
}

void Logger::error(std::string_view message) { sink_->write(spdlog::level::err, message); }

void Logger::attend(Attention attention) {
    const std::lock_guard lock(sink_->mutex);
    sink_->look_at(std::move(attention));
}

Attention Logger::attention() {
    sink_->end_attention_in_time();
    const std::lock_guard lock(sink_->mutex);
    return sink_->attention;
}

bool Logger::watches(std::string_view route) {
    if (!sink_->attending.load(std::memory_order_relaxed)) return false;
    const auto now = attention();
    return !now.route.empty() && now.route == route;
}

void Logger::detail(std::string_view message) { sink_->write(sink_->details, spdlog::level::debug, message); }

const std::atomic<std::uint64_t>& Logger::dropped() const { return sink_->output->dropped; }

}  // namespace oncegate::telemetry
