#include "core/record/scope_limit.hpp"

#include <bit>

namespace oncegate::core {

std::optional<ScopeLimit> scope_limit(const Policy& policy, const std::vector<ScopeValue>& scope,
                                      const std::string& upstream, std::size_t pool_size) {
    const auto configured = policy.max_in_flight_per_scope;
    if (configured == 0U || policy.mode != Mode::enforce || policy.delivery == Delivery::async) return std::nullopt;
    if (configured) return ScopeLimit{std::bit_cast<std::uint64_t>(scope_prefix(scope)), *configured};

    std::vector<ScopeValue> caller;
    for (const auto& [part, value] : scope) {
        if (value && part != "route" && part != "method" && part != "host" && part != "path")
            caller.push_back({part, value});
    }
    if (caller.empty()) return std::nullopt;
    caller.push_back({"upstream", upstream});
    return ScopeLimit{std::bit_cast<std::uint64_t>(scope_prefix(caller)), (pool_size + 1) / 2};
}

}  // namespace oncegate::core
