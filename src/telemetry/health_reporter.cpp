#include "telemetry/health_reporter.hpp"

#include <fmt/format.h>

namespace oncegate::telemetry {

HealthReporter::HealthReporter(const config::Upstream& upstream, Metrics& metrics, Logger& log)
    : upstream_(upstream.name), servers_(upstream.servers), metrics_(metrics), log_(log) {
    for (const auto& server : servers_) metrics_.set_server_up({upstream_, upstream::server_name(server), ""}, true);
}

void HealthReporter::server_changed(const upstream::Peer& peer, upstream::ServerChange change,
                                    std::string_view reason) {
    const std::lock_guard lock(mutex_);
    if (detached_) return;
    const auto& server = servers_[peer.server()];
    const Metrics::PeerLabels labels{upstream_, upstream::server_name(server), peer.address()};
    const auto report = [&](std::string_view state, bool up) {
        const auto line = fmt::format("upstream {}: {} is {}{}{}", upstream_, upstream::peer_name(server, peer), state,
                                      reason.empty() ? "" : ": ", reason);
        up ? log_.info(line) : log_.warning(line);
        metrics_.set_server_up(labels, up);
    };
    switch (change) {
        case upstream::ServerChange::added: return metrics_.set_server_up(labels, true);
        case upstream::ServerChange::removed: return metrics_.remove_server(labels);
        case upstream::ServerChange::went_down: return report("down", false);
        case upstream::ServerChange::came_up: return report("up", true);
        case upstream::ServerChange::ejected: return report("temporarily ejected", false);
        case upstream::ServerChange::returned: return report("back in rotation", true);
    }
}

void HealthReporter::detach() {
    const std::lock_guard lock(mutex_);
    detached_ = true;
    metrics_.remove_servers(upstream_);
}

}  // namespace oncegate::telemetry
