#include "config/load/admin_address.hpp"

#include <fstream>
#include <iterator>

#include "config/load/sections.hpp"
#include "config/yaml/readers.hpp"

namespace oncegate::config {

std::optional<std::string> admin_bind_of(const std::string& path, const Environment& environment) {
    if (!why_unreadable(path).empty()) return std::nullopt;
    std::ifstream file(path, std::ios::binary);
    const std::string yaml{std::istreambuf_iterator<char>(file), std::istreambuf_iterator<char>()};
    Problems elsewhere;
    const auto root = parse_yaml(yaml, environment, elsewhere);
    if (!root) return std::nullopt;
    Admin admin;
    if (const Node* written = root->find("admin")) load_admin(*written, admin, elsewhere);
    return admin.bind;
}

}  // namespace oncegate::config
