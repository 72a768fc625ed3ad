#pragma once
// A YAML tree that records the source location and path of each node. Scalars store only their text and quoting style.
// The functions in readers.hpp convert the text to the type that each setting expects, so `010` or `yes` never becomes
// a number or a boolean by accident.

#include <compare>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace oncegate::config {

/// A 1-based line and column. Columns are measured in bytes.
struct SourceLocation {
    std::size_t line = 0;
    std::size_t column = 0;

    friend auto operator<=>(const SourceLocation&, const SourceLocation&) = default;
};

struct ValueType;

struct Node {
    enum class Kind : std::uint8_t { blank, scalar, list, mapping };
    enum class Style : std::uint8_t { plain, quoted };
    struct Entry;

    Kind kind = Kind::blank;  ///< A blank node is a missing value, `~` or `null`.
    Style style = Style::plain;
    SourceLocation location;
    std::string path;            ///< The position in the tree, such as "routes[0].match.path". Empty for the root.
    std::string text;            ///< A scalar's text, with environment variables expanded.
    std::vector<Node> items;     ///< A list's items.
    std::vector<Entry> entries;  ///< A mapping's entries in source order. Keys are unique.
    /// The type of the setting that this node holds, or null. See assign_types() in schema/definition.hpp.
    const ValueType* type = nullptr;

    const Node* find(std::string_view key) const;
};

struct Node::Entry {
    std::string key;
    SourceLocation location;  ///< The location of the key.
    Node value;
};

inline const Node* Node::find(std::string_view key) const {
    for (const auto& entry : entries) {
        if (entry.key == key) return &entry.value;
    }
    return nullptr;
}

}  // namespace oncegate::config
