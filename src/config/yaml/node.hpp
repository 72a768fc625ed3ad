#pragma once
// YAML as a tree in which every node knows its place and its path. Typing is left to the readers: a scalar is its text
// and whether it was quoted, so that `010`, `yes` and `~` are never guessed at. Duplicate keys are errors.

#include <compare>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace oncegate::config {

/// Lines and columns count from 1; columns count bytes.
struct SourceLocation {
    std::size_t line = 0;
    std::size_t column = 0;

    friend auto operator<=>(const SourceLocation&, const SourceLocation&) = default;
};

struct Node {
    enum class Kind : std::uint8_t { blank, scalar, list, mapping };
    enum class Style : std::uint8_t { plain, quoted };
    struct Entry;

    Kind kind = Kind::blank;  ///< blank: nothing after the colon, `~` or `null`
    Style style = Style::plain;
    SourceLocation location;
    std::string path;            ///< "routes[0].match.path"; empty for the whole document
    std::string text;            ///< of a scalar, environment substituted
    std::vector<Node> items;     ///< of a list
    std::vector<Entry> entries;  ///< of a mapping, in the file's order, no key twice

    const Node* find(std::string_view key) const;
};

struct Node::Entry {
    std::string key;
    SourceLocation location;  ///< of the key
    Node value;
};

inline const Node* Node::find(std::string_view key) const {
    for (const auto& entry : entries) {
        if (entry.key == key) return &entry.value;
    }
    return nullptr;
}

}  // namespace oncegate::config
