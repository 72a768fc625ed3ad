// URLs of services that the proxy itself asks or tells something.

#include "config/addresses.hpp"
#include "config/load/sections.hpp"
#include "config/yaml/readers.hpp"

namespace oncegate::config {

std::optional<ServiceUrl> service_url(const Node& node, Problems& problems) {
    const auto url = name(node, problems);
    if (!url) return std::nullopt;
    const auto refuse = [&](std::string_view why) {
        problems.add(node, std::string("'").append(*url).append("' ").append(why));
        return std::nullopt;
    };
    if (!url->starts_with("http://") && !url->starts_with("https://")) {
        return refuse("is not an http:// or https:// URL");
    }
    if (url->find('#') != std::string::npos) return refuse("has a fragment, which is never sent");
    const auto path = url->find_first_of("/?", url->find("//") + 2);
    const auto origin = std::string_view(*url).substr(0, path);
    if (origin.find('@') != std::string_view::npos) return refuse("holds credentials, which are not sent");
    ServiceUrl out;
    std::string why;
    auto server = parse_server(origin, why);
    if (!server) {
        problems.add(node, why);
        return std::nullopt;
    }
    out.server = std::move(*server);
    const auto target = path == std::string::npos ? std::string_view() : std::string_view(*url).substr(path);
    if (!target.starts_with('/')) out.target.push_back('/');
    out.target.append(target);
    if (!is_request_target(out.target)) return refuse("holds what a request target cannot, such as a space");
    return out;
}

}  // namespace oncegate::config
