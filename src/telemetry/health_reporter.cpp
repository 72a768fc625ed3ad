#include "telemetry/health_reporter.hpp"

#include <fmt/format.h>

namespace oncegate::telemetry {

std::string server_name(const base::Endpoint& server) {
    return server.unix_path.empty() ? server.authority : fmt::format("unix:{}", server.unix_path);
}

HealthReporter::HealthReporter(const config::Upstream& upstream, Metrics& metrics, Logger& log)
    : upstream_(upstream.name), metrics_(metrics), log_(log) {
    for (const auto& server : upstream.servers) {
        metrics_.set_server_up(upstream_, servers_.emplace_back(server_name(server)), true);
    }
}

void HealthReporter::server_changed(std::size_t server, upstream::ServerChange change, std::string_view reason) {
    const std::lock_guard lock(mutex_);
    if (detached_) return;
    const auto report = [&](std::string_view state, bool up) {
        const auto line = fmt::format("upstream {}: {} is {}{}{}", upstream_, servers_[server], state,
                                      reason.empty() ? "" : ": ", reason);
        up ? log_.info(line) : log_.warning(line);
        metrics_.set_server_up(upstream_, servers_[server], up);
    };
    switch (change) {
        case upstream::ServerChange::went_down: return report("down", false);
        case upstream::ServerChange::came_up: return report("up", true);
        case upstream::ServerChange::ejected: return report("temporarily ejected", false);
        case upstream::ServerChange::returned: return report("back in rotation", true);
    }
}

void HealthReporter::detach() {
    const std::lock_guard lock(mutex_);
    detached_ = true;
}

}  // namespace oncegate::telemetry
