#include "http/target.hpp"

namespace oncegate::http {

std::string_view find_miscased_method(std::string_view method, std::span<const std::string> known) {
    std::string_view found;
    for (const auto& name : known) {
        if (name == method) return {};
        if (base::iequals(name, method)) found = name;
    }
    return found;
}

std::optional<std::string_view> target_authority(std::string_view target) {
    for (const std::string_view scheme : {"http://", "https://"}) {
        if (!base::iequals(target.substr(0, scheme.size()), scheme)) continue;
        target.remove_prefix(scheme.size());
        return target.substr(0, target.find_first_of("/?"));
    }
    return std::nullopt;
}

std::string_view effective_host(const RequestHead& head) {
    if (!head.target.starts_with('/')) {
        if (head.method == "CONNECT") return head.target;
        if (const auto authority = target_authority(head.target)) return *authority;
    }
    return head.fields.find("Host").value_or(std::string_view());
}

TargetParts split_target(std::string_view target) {
    if (!target.starts_with('/')) {
        if (const auto authority = target_authority(target)) target = {authority->end(), target.end()};
    }
    const auto query = std::min(target.find('?'), target.size());
    return {query == 0 ? "/" : target.substr(0, query), target.substr(query)};
}

}  // namespace oncegate::http
