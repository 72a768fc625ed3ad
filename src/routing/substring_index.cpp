#include "routing/substring_index.hpp"

#include <algorithm>

namespace oncegate::routing {

void SubstringIndex::add(std::string_view word, std::size_t value) {
    std::size_t node = 0;
    for (const char byte : word) {
        if (!nodes_[node].bytes.contains(byte)) {
            nodes_[node].bytes.push_back(byte);
            nodes_[node].children.push_back(nodes_.size());
            nodes_.emplace_back();
        }
        node = nodes_[node].children[nodes_[node].bytes.find(byte)];
    }
    nodes_[node].values.push_back(value);
}

std::vector<std::size_t> SubstringIndex::find(std::string_view text) const {
    auto found = nodes_.front().values;
    std::vector<bool> is_visited(nodes_.size());
    for (; !text.empty(); text.remove_prefix(1)) {
        std::size_t node = 0;
        for (const char byte : text) {
            const auto child = nodes_[node].bytes.find(byte);
            if (child == std::string::npos) break;
            node = nodes_[node].children[child];
            if (is_visited[node]) continue;
            is_visited[node] = true;
            found.insert(found.end(), nodes_[node].values.begin(), nodes_[node].values.end());
        }
    }
    std::ranges::sort(found);
    return found;
}

}  // namespace oncegate::routing
