#include "telemetry/logger.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <boost/json/serialize.hpp>
#include <utility>

#include "base/clock.hpp"
#include "base/text/time.hpp"

namespace oncegate::telemetry {

Logger::Logger(const config::Log& options)
    : json_(options.format == config::Log::Format::json), level_(options.level), writer_(LogSink(STDERR_FILENO)) {}

std::string Logger::format_line(Level level, std::string_view message, std::string_view name,
                                std::string_view json) const {
    const auto level_name = base::name_of(level);
    const auto time = base::format_time(base::unix_time_ms());
    if (!json_) return fmt::format("{} {} {}{}{}\n", time, level_name, message, json.empty() ? "" : " ", json);
    return fmt::format("{{\"time\":\"{}\",\"level\":\"{}\",\"message\":{}{}}}\n", time, level_name,
                       boost::json::serialize(boost::json::string_view(message)),
                       json.empty() ? "" : fmt::format(",\"{}\":{}", name, json));
}

void Logger::log(Level level, std::string_view message, std::string_view name, std::string_view json) {
    const auto threshold = overridden_ ? current_override().level.value_or(level_) : level_;
    if (level >= threshold) writer_.write(format_line(level, message, name, json), AsyncWriter::Priority::immediate);
}

void Logger::warn_throttled(std::string_view topic, std::string_view message) {
    std::unique_lock lock(mutex_);
    auto& state = topics_[std::string(topic)];
    const auto now = base::SteadyClock::now();
    if (now - state.last < std::chrono::seconds(1)) {
        ++state.suppressed;
        return;
    }
    const auto suppressed = std::exchange(state, Topic{now, 0}).suppressed;
    lock.unlock();
    warning(fmt::format("{}: {}{}", topic, message, suppressed > 0 ? fmt::format(" (and {} more)", suppressed) : ""));
}

void Logger::audit(std::string_view json) {
    writer_.write(format_line(Level::info, "audit", "audit", json), AsyncWriter::Priority::critical);
}

void Logger::detail(std::string_view message) {
    writer_.write(format_line(Level::debug, message), AsyncWriter::Priority::immediate);
}

void Logger::set_override(LogOverride next) {
    const std::lock_guard lock(mutex_);
    overridden_ = next.level || !next.route.empty();
    override_ = std::move(next);
}

LogOverride Logger::current_override() {
    const std::lock_guard lock(mutex_);
    if (base::SteadyClock::now() >= override_.until) overridden_ = false;
    return overridden_ ? override_ : LogOverride();
}

}  // namespace oncegate::telemetry
