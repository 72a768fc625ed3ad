#include "telemetry/health_reporter.hpp"

namespace oncegate::telemetry {

namespace {

std::string_view verb_of(upstream::ServerChange change) {
    switch (change) {
        case upstream::ServerChange::went_down: return " is down";
        case upstream::ServerChange::came_up: return " is up";
        case upstream::ServerChange::ejected: return " is left out for a while";
        case upstream::ServerChange::returned: return " is taken again";
    }
    std::abort();
}

bool is_good(upstream::ServerChange change) {
    return change == upstream::ServerChange::came_up || change == upstream::ServerChange::returned;
}

}  // namespace

std::string server_name(const base::Endpoint& server) {
    return server.unix_path.empty() ? server.authority : std::string("unix:").append(server.unix_path);
}

HealthReporter::HealthReporter(const config::Upstream& upstream, Metrics& metrics, Logger& log)
    : upstream_(upstream.name), metrics_(metrics), log_(log) {
    for (const auto& server : upstream.servers) {
        servers_.push_back(server_name(server));
        metrics_.server_use(upstream_, servers_.back(), Metrics::ServerUse::used);
    }
}

void HealthReporter::server_changed(std::size_t server, upstream::ServerChange change, std::string_view reason) {
    const std::lock_guard lock(mutex_);
    if (silent_) return;
    std::string line("upstream ");
    line.append(upstream_).append(": ").append(servers_[server]).append(verb_of(change));
    if (!reason.empty()) line.append(": ").append(reason);
    is_good(change) ? log_.info(line) : log_.warning(line);
    metrics_.server_use(upstream_, servers_[server],
                        is_good(change) ? Metrics::ServerUse::used : Metrics::ServerUse::left_out);
}

void HealthReporter::fall_silent() {
    const std::lock_guard lock(mutex_);
    silent_ = true;
}

}  // namespace oncegate::telemetry
