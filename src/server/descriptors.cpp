#include "server/descriptors.hpp"

#include <sys/resource.h>

#include <algorithm>

namespace oncegate::server {

DescriptorLimits divide_descriptors(std::uint64_t descriptors, const config::Config& config, std::size_t workers) {
    // The fixed numbers cover logs, event loops, lookups, the admin API and the default store connections.
    std::uint64_t reserved =
        64 + config.store.connections + workers * (8 + config.server.listeners.size() + max_refused_connections);
    std::uint64_t pools = 0;
    for (const auto& upstream : config.upstreams) pools += std::max(upstream.max_connections, workers);
    // Many large pools are rarely full together, and must not leave the clients without descriptors.
    reserved += std::min(pools, descriptors / 2);
    const auto shared = (descriptors - std::min(reserved, descriptors / 8 * 7)) / 5 * 4;
    const auto connections = std::clamp<std::uint64_t>(shared / 8 * 7, 1, config.server.limits.connections);
    return {connections, std::max(shared, connections + 1) - connections};
}

std::uint64_t descriptor_limit() {
    rlimit limit{};
    return ::getrlimit(RLIMIT_NOFILE, &limit) == 0 ? limit.rlim_cur : UINT64_MAX;
}

}  // namespace oncegate::server
