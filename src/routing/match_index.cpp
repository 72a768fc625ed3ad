#include "routing/match_index.hpp"

#include <algorithm>

#include "base/text/ascii.hpp"

namespace oncegate::routing {

namespace {

bool matches_subtree(const http::RouteMatch& match) { return !match.path || match.path->text().ends_with("/**"); }

}  // namespace

MatchIndex::Key MatchIndex::key_of(const http::RouteMatch& match) {
    Key key(1);
    if (!match.host.empty() && !match.host.starts_with('*')) key.front() = match.host;
    if (!match.path) return key;
    for (const auto& segment : match.path->segments()) {
        // A literal with an escape has several spellings: `%24export` also matches `$export`.
        if (segment == "{}" || segment.contains("%")) {
            key.emplace_back();
        } else if (!segment.empty()) {
            key.emplace_back(segment);
        }
    }
    return key;
}

void MatchIndex::add(const http::RouteMatch& match) {
    std::size_t at = 0;
    for (const auto& part : key_of(match)) {
        auto& node = nodes_[at];
        if (!part && !node.wildcard) node.wildcard = nodes_.size();
        at = part ? node.literals.try_emplace(std::string(*part), nodes_.size()).first->second : *node.wildcard;
        if (at == nodes_.size()) nodes_.emplace_back();
    }
    (matches_subtree(match) ? nodes_[at].subtrees : nodes_[at].paths).push_back(size_++);
}

std::vector<std::size_t> MatchIndex::overlapping(const http::RouteMatch& match) const {
    return find(key_of(match), matches_subtree(match));
}

std::vector<std::size_t> MatchIndex::for_request(std::string_view host, std::string_view path) const {
    Key key{host};
    while (!path.empty()) {
        if (const auto segment = base::take_until(path, '/'); !segment.empty()) key.emplace_back(segment);
    }
    return find(key, false);
}

std::vector<std::size_t> MatchIndex::find(const Key& key, bool is_subtree) const {
    std::vector<std::size_t> found;
    collect(nodes_.front(), key, 0, is_subtree, found);
    std::ranges::sort(found);
    return found;
}

void MatchIndex::collect(const Node& node, const Key& key, std::size_t depth, bool is_subtree,
                         std::vector<std::size_t>& found) const {
    found.insert(found.end(), node.subtrees.begin(), node.subtrees.end());
    if (depth >= key.size()) {
        found.insert(found.end(), node.paths.begin(), node.paths.end());
        if (!is_subtree) return;
    }
    if (node.wildcard) collect(nodes_[*node.wildcard], key, depth + 1, is_subtree, found);
    if (depth >= key.size() || !key[depth]) {
        for (const auto& child : node.literals) collect(nodes_[child.second], key, depth + 1, is_subtree, found);
    } else if (const auto child = node.literals.find(*key[depth]); child != node.literals.end()) {
        collect(nodes_[child->second], key, depth + 1, is_subtree, found);
    }
}

}  // namespace oncegate::routing
